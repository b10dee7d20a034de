/** Submits a transaction for a route, and counts its messages in the publish metrics. */
import type { FastifyReply } from "fastify";
import type { Identity } from "../../../base/access/model.ts";
import type { TransactionCommand, Write } from "../../../state-machine/command.ts";
import type { Failed, Published } from "../../../state-machine/effects.ts";
import type { HttpContext } from "../context.ts";

export function payloadBytesOf(writes: readonly Write[]): number {
  return writes.flatMap(({ messages }) => messages).reduce((bytes, { payload }) => bytes + payload.length, 0);
}

/**
 * Commits a transaction through Raft, and resolves with its result. Each write in `command` must have exactly
 * one message, because the traffic statistics count writes as messages.
 *
 * Check the client's permissions right before calling this, with no `await` in between, so that they cannot
 * have changed.
 */
export function commitTransaction(
  { broker, meters, metrics }: HttpContext,
  reply: FastifyReply,
  identity: Identity,
  command: TransactionCommand,
): Promise<Published | Failed> {
  const messages = command.writes.length;
  const bytes = payloadBytesOf(command.writes);
  meters
    .ofHttpPublisher(identity.user, reply.request.raw.socket.remoteAddress ?? "?")
    .received(messages, bytes);
  return new Promise((resolve) => {
    broker.submit(
      command,
      (result) => {
        if (result.kind !== "published") return resolve(result as Failed);
        if (result.replayed) reply.header("Idempotent-Replayed", "true");
        else {
          metrics.messagesIn.inc(messages);
          metrics.bytesIn.inc(bytes);
        }
        resolve(result);
      },
      identity,
    );
  });
}
