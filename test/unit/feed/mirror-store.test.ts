/** Tests history reads on a lagging edge. Retention on the member may remove messages that the edge has not received yet. */
import { expect, it, vi } from "vitest";
import { MirrorStore } from "../../../src/replica/feed/mirror-store.ts";
import { encodeFeedPage } from "../../../src/replica/feed/protocol.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver } from "../state-machine/driver.ts";

it.each([
  { floor: 1, positions: [2], calls: 0 },
  { floor: 2, positions: [], calls: 1 },
  { floor: 5, positions: [], calls: 1 },
])(
  "an edge with two messages, of which retention removed those up to position $floor, asks its member $calls times for a read",
  async (expected) => {
    const driver = new Driver();
    const ask = vi.fn(async () => ({ params: { next: 2, trimmedThrough: 2 }, bytes: encodeFeedPage([]) }));
    const store = new MirrorStore({ machine: () => driver.machine, ask, recentBytesMax: 2 ** 22 });
    const messages = appended(driver.apply(publishOf("a", "1"), publishOf("a", "2")));
    const { id } = messages[0]!.topic;
    store.append(messages);
    store.trim(Float64Array.of(id, expected.floor));
    const page = await store.read({
      topics: { ids: [id] },
      after: 0,
      through: 2,
      messagesMax: 9,
      bytesMax: 999,
    });
    expect(page.messages.map(({ position }) => position)).toEqual(expected.positions);
    expect(ask).toHaveBeenCalledTimes(expected.calls);
  },
);
