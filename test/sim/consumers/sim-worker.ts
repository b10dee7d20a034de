/**
 * A simulated job worker that pulls from any node, with or without waiting, and sometimes disconnects. It may
 * acknowledge a job at once, late, twice or never, and at any node. `ConsumerBook` checks what it receives.
 */

import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import { JangadaError } from "../../../src/base/errors.ts";
import type { AckRequest, JobDelivery } from "../../../src/services/consumers/consumers.ts";
import { parseReceipt } from "../../../src/services/consumers/receipt.ts";
import { immediateWrite } from "../../../src/state-machine/command.ts";
import { type Consumer, mayPull } from "../../../src/state-machine/consumers/consumer-view.ts";
import { CONSUMER } from "../idle-periods/waiters.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { publishOf } from "../order/writer.ts";
import type { Receipt } from "../traces/receipts.ts";
import { transactionOf } from "../transactions/sim-editor.ts";
import { VALUES } from "../transactions/transaction-book.ts";
import type { Chance } from "../world/chance.ts";
import { alwaysFails } from "./sim-endpoint.ts";

/** A user whose permissions are granted and revoked during the run. */
const USER = "screen1";
const RESULTS = `${VALUES}results`;
const REQUESTS_MAX = 4;
const OUTCOMES = ["done", "done", "done", "done", "retry", "retry", "extend", "dead", "release"] as const;

interface Request {
  readonly life: Life;
  readonly what: string;
}

export class SimWorker {
  readonly name: string;
  /** When set, the worker pulls only from consumers with work, and acknowledges at once. */
  isCalm = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #requests = new Set<Request>();
  #results = 0;

  constructor(name: string, setting: Setting, nodes: () => readonly Life[]) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`worker ${name}`);
    this.#nodes = nodes;
    this.#think();
  }

  /** Describes a request that is still without a response, or is `null` if there is none. */
  get lacks(): string | null {
    const [request] = this.#requests;
    return request === undefined ? null : `the answer to ${request.what}`;
  }

  lost(life: Life): void {
    for (const request of this.#requests) if (request.life === life) this.#requests.delete(request);
  }

  #think(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(this.isCalm ? Math.min(profile.whimMs, 50) : profile.whimMs), () => {
      const lives = this.#nodes();
      if (lives.length > 0 && this.#requests.size < REQUESTS_MAX) this.#act(this.#chance.pick(lives));
      this.#think();
    });
  }

  #act(life: Life): void {
    const { history, profile, world } = this.#setting;
    const chance = this.#chance;
    const pulled = [...life.consumers.all()].filter(
      ({ name, settings, number }) =>
        name !== CONSUMER &&
        settings.destination === "" &&
        (!this.isCalm || history.consumers.hasWork(number)),
    );
    if (pulled.length === 0) return;
    const consumer = chance.pick(pulled);
    const identity = this.#loginFor(life, consumer);
    const max = this.isCalm ? 100 : chance.pick([1, 2, 5, 100]);
    const waitMs = this.isCalm || chance.of(0.4) ? 0 : chance.whole(1, 10 * profile.whimMs);
    const pull = life.consumers.pull(consumer, { max, waitMs, ...(identity && { identity }) });
    if (!this.isCalm && chance.of(0.2))
      world.after(chance.around(profile.whimMs / 2), pull.cancel, life.scope);
    this.#await(
      { life, what: `a pull of ${consumer.name} at node ${life.id}` },
      pull.deliveries,
      (deliveries) => {
        world.check(
          deliveries.length <= max,
          () => `${this.name} asks for ${max} and gets ${deliveries.length}`,
        );
        for (const delivery of deliveries) {
          history.consumers.pulled(consumer.number, delivery, identity?.user ?? "");
          this.#receiptOf(delivery).isReceived = true;
        }
        if (deliveries.length > 0) this.#work(consumer.name, deliveries);
        return deliveries.map(({ message, attempt }) => `${message.position}#${attempt}`);
      },
    );
  }

  /** Sometimes returns a user identity to pull with. Like the HTTP server, it checks the permission first. */
  #loginFor({ broker }: Life, { settings }: Consumer): Identity | undefined {
    const { access } = broker.state;
    if (this.isCalm || !access.isClosed || this.#chance.of(0.5)) return undefined;
    const identity = {
      ...ANONYMOUS_IDENTITY,
      by: "password",
      user: USER,
      revision: access.revision,
    } as const;
    return mayPull(broker.state, identity, settings) ? identity : undefined;
  }

  #work(name: string, deliveries: readonly JobDelivery[]): void {
    const { world, profile } = this.#setting;
    const chance = this.#chance;
    if (!this.isCalm && chance.of(0.1)) return;
    const answers = deliveries.map((delivery) => this.#answerTo(delivery));
    const workMs = this.isCalm ? 0 : chance.around(profile.whimMs * chance.pick([0.1, 0.1, 3]));
    world.after(workMs, () => {
      if (profile.hasTransactions && !this.isCalm && chance.of(0.4)) this.#publish(chance.pick(deliveries));
      for (const [at, delivery] of deliveries.entries())
        if (answers[at]?.outcome === "done") this.#receiptOf(delivery).isAcknowledged = true;
      this.#ack(name, answers);
      const again = deliveries.filter((_, at) => answers[at]?.outcome === "extend" || chance.of(0.1));
      if (again.length > 0) this.#work(name, again);
    });
  }

  /** Publishes a job's result, either before or together with its acknowledgement. A result becomes a job too, but causes no further result. */
  #publish({ receipt, message }: JobDelivery): void {
    const lives = this.#nodes();
    if (lives.length === 0 || message.topic.name === RESULTS) return;
    const { number: job, ...rest } = parseReceipt(receipt);
    const list = this.#chance.of(0.5) || alwaysFails(message) ? "conditions" : "done";
    this.#results += 1;
    if (list === "done") this.#receiptOf({ receipt, message }).isAcknowledged = true;
    const writes = [immediateWrite(publishOf(RESULTS, `result-${this.name}-${this.#results}`), null)];
    this.#chance
      .pick(lives)
      .submit(transactionOf({ [list]: [{ ...rest, job }], writes }), ({ kind }) =>
        this.#setting.world.tell(this.name, `a result with ${receipt} in ${list} -> ${kind}`),
      );
  }

  #receiptOf({ receipt, message }: Pick<JobDelivery, "receipt" | "message">): Receipt {
    return this.#setting.world.receipts.ofConsumer(parseReceipt(receipt).consumer, message.position);
  }

  #answerTo({ receipt, message }: JobDelivery): AckRequest {
    const chance = this.#chance;
    const drawn = this.isCalm ? "done" : chance.pick(OUTCOMES);
    const outcome = drawn === "done" && alwaysFails(message) ? "retry" : drawn;
    const afterMs = chance.of(0.5) ? undefined : chance.whole(0, 2 * this.#setting.profile.whimMs);
    return {
      receipt,
      outcome,
      afterMs,
      reason: chance.pick(["", `${this.name} fails at ${receipt}`]),
    };
  }

  #ack(name: string, answers: readonly AckRequest[]): void {
    const lives = this.#nodes();
    const life = lives.length === 0 ? undefined : this.#chance.pick(lives);
    const consumer = life?.consumers.byName(name);
    if (life === undefined || consumer === undefined) return;
    const what = `${answers.map(({ outcome, receipt }) => `${outcome} ${receipt}`).join(", ")} at node ${life.id}`;
    this.#await({ life, what }, life.consumers.ack(consumer, answers), (stale) => stale);
  }

  /** Tracks a request until it settles. `take` handles the result, and returns the text for the trace. */
  #await<Result>(request: Request, work: Promise<Result>, take: (result: Result) => readonly string[]): void {
    const { world } = this.#setting;
    const { life, what } = request;
    this.#requests.add(request);
    work.then(
      (result) => {
        if (this.#requests.delete(request)) world.tell(this.name, `${what} -> [${take(result).join(" ")}]`);
      },
      (error: unknown) => {
        if (!this.#requests.delete(request)) return;
        world.tell(this.name, `${what} -> ${String(error)}`);
        const isRefusal =
          error instanceof JangadaError && !["internal", "invalid_request"].includes(error.code);
        world.check(isRefusal || life.explains(error), () => `${what} fails: ${String(error)}`);
      },
    );
  }
}
