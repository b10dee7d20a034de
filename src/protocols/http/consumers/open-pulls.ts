/**
 * Tracks the pull requests in progress on this server. A pull is cancelled when its client disconnects or
 * loses its permission, or when the node stops.
 */
import type { ServerResponse } from "node:http";
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import type { Cancel } from "../../../base/runtime/clock.ts";
import type { JobDelivery, PullRequest } from "../../../services/consumers/consumers.ts";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.ts";
import { assertMaySeePublishers } from "../access/publisher-permission.ts";
import type { HttpContext } from "../context.ts";
import { jsonBytesOf } from "../response-text.ts";
import { consumedFilters, consumerOfWorker, isAuthorizedWorker } from "./consumer-access.ts";

interface PullOptions extends Pick<PullRequest, "max" | "waitMs"> {
  /** Whether the response will show the publishers, for which the client needs a permission. */
  readonly withPublisher: boolean;
}

interface Open {
  readonly name: string;
  readonly identity: Identity;
  readonly response: ServerResponse;
  readonly cancel: Cancel;
}

export class OpenPulls {
  readonly #context: HttpContext;
  readonly #open = new Set<Open>();

  constructor(context: HttpContext) {
    this.#context = context;
    context.gate.onChange((isTouched) => {
      for (const { name, identity, cancel } of this.#open) {
        if (!isTouched(identity)) continue;
        // Store the user's quota limits, which may have changed with the access rules. `usage.of` does that
        // as a side effect. This waiting request then counts towards the user's connection limit, even if
        // that limit is new.
        context.gate.usage.of(identity.user, context.gate.permissionsOf(identity).limits);
        const consumer = context.consumers.byName(name);
        if (consumer !== undefined && !isAuthorizedWorker(context, identity, consumer)) cancel();
      }
    });
  }

  /**
   * Fetches a consumer's next messages for an HTTP pull request, and leases them to that client. The caller
   * must have checked the client's permission, and must send the messages. Unless `response` is written
   * completely with status 200, they become available for redelivery.
   */
  async pull(
    response: ServerResponse,
    consumer: Consumer,
    identity: Identity,
    asked: PullOptions,
  ): Promise<readonly JobDelivery[]> {
    const { gate } = this.#context;
    const { limits } = gate.permissionsOf(identity);
    if (asked.waitMs === 0 || !gate.usage.mustAsk(limits, "connections"))
      return this.#pull(response, consumer, identity, asked);
    // A pull request that waits for messages counts as one of the user's connections, so obtain quota for it
    // first. That is asynchronous, so look the consumer up again afterwards. It may have been deleted
    // meanwhile, or the client may have lost access to it.
    return gate.usage.withCapacity(identity.user, limits, { connections: 1, subscriptions: 0 }, () =>
      this.#pull(
        response,
        consumerOfWorker(this.#context, identity, consumer.name, "pull from"),
        identity,
        asked,
      ),
    );
  }

  async #pull(
    response: ServerResponse,
    consumer: Consumer,
    identity: Identity,
    { max, waitMs, withPublisher }: PullOptions,
  ): Promise<readonly JobDelivery[]> {
    const { responseBudget, consumers, gate, isStopping } = this.#context;
    if (isStopping()) throw new JangadaError("shutting_down");
    if (response.destroyed) return [];
    if (withPublisher) assertMaySeePublishers(gate, identity, consumedFilters(this.#context, consumer));
    const releaseConnection = waitMs > 0 ? this.#reserveConnection(identity) : undefined;
    // No closure in this method may refer to the messages. The request's closures can outlive it until a full
    // garbage collection, and would take every pulled message into V8's old generation.
    const { deliveries: pulled, cancel } = consumers.pull(consumer, {
      max,
      waitMs,
      identity,
      reserve: (messages, bytes, read) => responseBudget.make(response, jsonBytesOf(messages, bytes), read),
    });
    const open: Open = { name: consumer.name, identity, response, cancel };
    const cancelExpiry = gate.atExpiry(identity, cancel);
    response.once("close", cancel);
    this.#open.add(open);
    try {
      const deliveries = await pulled;
      try {
        // Check the client's permission again. Revoking it ends a waiting pull with no messages, and the
        // client should then get an error rather than an empty result.
        consumerOfWorker(this.#context, identity, consumer.name, "pull from");
        if (withPublisher)
          assertMaySeePublishers(
            gate,
            identity,
            deliveries.map(({ message }) => message.topic.name),
          );
      } catch (error) {
        this.#release(consumer, deliveries);
        throw error;
      }
      if (deliveries.length > 0) this.#releaseUnlessWritten(response, consumer, deliveries);
      return deliveries;
    } finally {
      this.#open.delete(open);
      response.off("close", cancel);
      cancelExpiry();
      releaseConnection?.();
    }
  }

  /**
   * Ends every waiting pull request with an empty result. Their connections are closed too, so that the
   * clients can reconnect to another node.
   */
  endAll(): void {
    for (const { response, cancel } of this.#open) {
      response.shouldKeepAlive = false;
      cancel();
    }
  }

  /**
   * Counts an HTTP request that waits for a consumer's next messages as one of the user's connections.
   * Returns a function that releases it. Throws `quota_exceeded` if the user is at the connection limit.
   */
  #reserveConnection(identity: Identity): Cancel {
    const { gate } = this.#context;
    const account = gate.usage.of(identity.user, gate.permissionsOf(identity).limits);
    if (!account.hasCapacity("connections", 1))
      throw new JangadaError(
        "quota_exceeded",
        `the user's limit of connections on this node is ${account.limits.connections}, and a pull that waits counts as one: use fewer workers, or have the limit raised`,
      );
    account.connections += 1;
    return () => {
      account.connections -= 1;
    };
  }

  #releaseUnlessWritten(
    response: ServerResponse,
    consumer: Consumer,
    deliveries: readonly JobDelivery[],
  ): void {
    unlessWritten(response, () => this.#release(consumer, deliveries));
  }

  /**
   * Gives pulled messages back to the consumer for redelivery, because they could not be sent to the client.
   * A failure to do so is ignored: they are redelivered anyway once their acknowledgement times out.
   */
  #release(consumer: Consumer, deliveries: readonly JobDelivery[]): void {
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
