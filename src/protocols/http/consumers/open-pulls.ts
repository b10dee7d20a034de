/** The pulls that this server is serving. Each ends when its client leaves, its right ends or the node stops. */
import type { ServerResponse } from "node:http";
import type { Login } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import type { Cancel } from "../../../base/runtime/clock.js";
import type { Delivery, Pull, PullRequest } from "../../../services/consumers/consumers.js";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.js";
import type { HttpContext } from "../context.js";
import { consumerOfWorker, isWorker } from "./consumer-access.js";

/** A record without its payload and properties is about this long, and JSON makes those about so much longer. */
const RECORD_BYTES = 200;
const JSON_GROWTH = 1.5;

interface Open {
  readonly name: string;
  readonly login: Login;
  readonly response: ServerResponse;
  readonly pull: Pull;
}

export class OpenPulls {
  readonly #context: HttpContext;
  readonly #open = new Set<Open>();

  constructor(context: HttpContext) {
    this.#context = context;
    context.gate.onChange((isTouched) => {
      for (const { name, login, pull } of this.#open) {
        if (!isTouched(login)) continue;
        // A new limit counts the pulls that wait already, also at the node's other processes.
        context.gate.usage.of(login.user, context.gate.rightsOf(login).limits);
        const consumer = context.consumers.byName(name);
        if (consumer !== undefined && !isWorker(context, login, consumer)) pull.cancel();
      }
    });
  }

  /** The caller has checked the right, and answers with the messages. They are given back unless `response` is written whole, with 200. */
  async pull(
    response: ServerResponse,
    consumer: Consumer,
    login: Login,
    asked: Pick<PullRequest, "max" | "waitMs">,
  ): Promise<readonly Delivery[]> {
    const { gate } = this.#context;
    const { limits } = gate.rightsOf(login);
    if (asked.waitMs === 0 || !gate.usage.mustAsk(limits, "connections"))
      return this.#pull(response, consumer, login, asked);
    // The consumer or the right may end while the node is asked.
    return gate.usage.withRoom(login.user, limits, { connections: 1, subscriptions: 0 }, () =>
      this.#pull(response, consumerOfWorker(this.#context, login, consumer.name, "pull from"), login, asked),
    );
  }

  async #pull(
    response: ServerResponse,
    consumer: Consumer,
    login: Login,
    { max, waitMs }: Pick<PullRequest, "max" | "waitMs">,
  ): Promise<readonly Delivery[]> {
    const { answers, consumers, gate, isStopping } = this.#context;
    if (isStopping()) throw new JangadaError("shutting_down");
    if (response.destroyed) return [];
    const leavePlace = waitMs > 0 ? this.#takePlace(login) : undefined;
    const pull = consumers.pull(consumer, {
      max,
      waitMs,
      login,
      reserve: (messages, bytes, read) =>
        answers.make(response, messages * RECORD_BYTES + JSON_GROWTH * bytes, read),
    });
    const open: Open = { name: consumer.name, login, response, pull };
    const cancel = (): void => pull.cancel();
    const cancelExpiry = gate.atExpiry(login, cancel);
    response.once("close", cancel);
    this.#open.add(open);
    try {
      const deliveries = await pull.deliveries;
      try {
        // A pull that was cancelled for its right must not look like one that found nothing.
        consumerOfWorker(this.#context, login, consumer.name, "pull from");
      } catch (error) {
        this.#release(consumer, deliveries);
        throw error;
      }
      if (deliveries.length > 0) unlessWritten(response, () => this.#release(consumer, deliveries));
      return deliveries;
    } finally {
      this.#open.delete(open);
      response.off("close", cancel);
      cancelExpiry();
      leavePlace?.();
    }
  }

  /** Answers all pulls at once, without messages, and closes their connections so that the workers turn to another node. */
  endAll(): void {
    for (const { response, pull } of this.#open) {
      response.shouldKeepAlive = false;
      pull.cancel();
    }
  }

  /** Throws `quota_exceeded`. */
  #takePlace(login: Login): Cancel {
    const { gate } = this.#context;
    const account = gate.usage.of(login.user, gate.rightsOf(login).limits);
    if (!account.hasRoom("connections", 1))
      throw new JangadaError(
        "quota_exceeded",
        `the user's limit of connections on this node is ${account.limits.connections}, and a pull that waits counts as one: use fewer workers, or have the limit raised`,
      );
    account.connections += 1;
    return () => {
      account.connections -= 1;
    };
  }

  /** If this fails, the leases end by their time. */
  #release(consumer: Consumer, deliveries: readonly Delivery[]): void {
    const answers = deliveries.map(({ receipt }) => ({ receipt, outcome: "release" as const }));
    this.#context.consumers.ack(consumer, answers).catch(() => undefined);
  }
}

/** Calls `failed` unless the response is written whole, with 200. */
function unlessWritten(response: ServerResponse, failed: () => void): void {
  const { socket } = response;
  if (response.destroyed || socket === null) {
    failed();
    return;
  }
  response.once("close", failed).once("finish", () => {
    // Node also reports the end of a response whose connection broke while it was being written.
    if (response.statusCode === 200 && !socket.destroyed && socket.errored === null)
      response.off("close", failed);
  });
}
