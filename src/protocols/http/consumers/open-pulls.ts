/**
 * Tracks the pull requests in progress on this server. A pull is cancelled when its client disconnects or
 * loses its permission, or when the node stops.
 */
import type { ServerResponse } from "node:http";
import type { Login } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import type { Cancel } from "../../../base/runtime/clock.js";
import type { Delivery, Pull, PullRequest } from "../../../services/consumers/consumers.js";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.js";
import type { HttpContext } from "../context.js";
import { consumerOfWorker, isWorker } from "./consumer-access.js";

/**
 * Constants for estimating a response's size: the approximate bytes of a JSON record without its payload and
 * properties, and the factor by which JSON encoding enlarges those two.
 */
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
        // Refresh the user's limits, so that a new limit counts the pulls that are already waiting, including
        // those in the node's other processes.
        context.gate.usage.of(login.user, context.gate.rightsOf(login).limits);
        const consumer = context.consumers.byName(name);
        if (consumer !== undefined && !isWorker(context, login, consumer)) pull.cancel();
      }
    });
  }

  /**
   * Leases messages for one pull request. The caller must have checked the permission, and must send the
   * messages. The leases are released unless `response` is written completely with status 200.
   */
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
    // Look the consumer up again after the node-wide quota check: it may be deleted, or the permission
    // revoked, while the check is in progress.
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
        // Check the permission again, so that a pull cancelled by a revocation fails instead of looking
        // empty.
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

  /**
   * Completes all pulls immediately with no messages, and closes their connections so that the workers move
   * to another node.
   */
  endAll(): void {
    for (const { response, pull } of this.#open) {
      response.shouldKeepAlive = false;
      pull.cancel();
    }
  }

  /**
   * Counts a waiting pull against the user's connection limit, and returns a function that undoes this.
   * Throws `quota_exceeded`.
   */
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

  /** Releases the leases of undelivered messages. A failure is ignored, because the leases expire anyway. */
  #release(consumer: Consumer, deliveries: readonly Delivery[]): void {
    const answers = deliveries.map(({ receipt }) => ({ receipt, outcome: "release" as const }));
    this.#context.consumers.ack(consumer, answers).catch(() => undefined);
  }
}

/** Calls `failed` unless the response is written completely with status 200. */
function unlessWritten(response: ServerResponse, failed: () => void): void {
  const { socket } = response;
  if (response.destroyed || socket === null) {
    failed();
    return;
  }
  response.once("close", failed).once("finish", () => {
    // Check the socket too, because Node also emits `finish` when the connection broke during the write.
    if (response.statusCode === 200 && !socket.destroyed && socket.errored === null)
      response.off("close", failed);
  });
}
