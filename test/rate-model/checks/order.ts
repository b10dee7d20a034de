/** A client's messages are stored in the order in which it sent them, also across its connections. */
import type { History } from "../history.ts";
import type { Violation } from "./check.ts";
import { grouped, type Queue } from "./queues.ts";

export function* checkOrder(_: History, queues: readonly Queue[]): Iterable<Violation> {
  for (const sameClient of grouped(queues, ({ clientId }) => clientId)) {
    sameClient.sort(
      (one, other) => (one.connection.opened?.step ?? 0) - (other.connection.opened?.step ?? 0),
    );
    let last = 0;
    for (const { position, connection, message } of sameClient.flatMap(
      (queue) => queue.connection.publishes,
    )) {
      if (position === undefined) continue;
      if (position < last)
        yield {
          rule: "order: a message overtakes an earlier one",
          detail: `${connection.name} #${message.number}`,
        };
      last = position;
    }
  }
}
