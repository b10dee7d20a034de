/** Tests which messages a client's report blames for a recorded drop. */
import { expect, it } from "vitest";
import { clientMessages } from "../../../src/services/overview/clients/messages.ts";
import { type Drop, dropAt, gapBetween } from "../../../src/state-machine/drops.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { close, open, progress, subscribe } from "../state-machine/session-script.ts";
import { Stage } from "./stage.ts";

/** Returns the report's rows for a device that had a command and three chunks pending, of which only the command is stored. */
async function rowsAfter(drop: Drop) {
  const stage = new Stage();
  stage.apply(open("d"), subscribe(1, 1, { filter: "#" }), close(1, 1));
  const command = stage.publish("command");
  for (let chunk = 0; chunk < 3; chunk += 1) stage.publish("firmware");
  stage.apply(open("d"), progress(1, 2, { through: 4, drops: [drop] }));
  const within = (after: number, through: number): StoredMessage[] =>
    [command].filter(({ position }) => after < position && position <= through);
  const messages = {
    retained: () => [],
    startOfHistory: async () => 0,
    matching: async (_: unknown, after: number, _max: number, through: number) => ({
      messages: within(after, through),
      next: through,
    }),
  };
  const source = { ...stage.source, messages, head: 4, eventId: String };
  const question = {
    clientId: "d",
    filters: [],
    events: [],
    oversized: [],
    mayRead: () => true,
    readBarrier: null,
  };
  return (await clientMessages(source as unknown as Parameters<typeof clientMessages>[0], question)).messages;
}

it("a gap that retention left is not blamed on a message that is still stored", async () => {
  expect(await rowsAfter(gapBetween(0, 4, 1))).toMatchObject([
    { topic: null, count: 0, countExact: false, state: "unknown", reason: "removed" },
  ]);
});

it("dropped messages that are no longer stored are counted besides those that are", async () => {
  expect(await rowsAfter({ ...dropAt(4, "expired", true, 1), after: 0, messages: 4 })).toMatchObject([
    { topic: null, count: 3, reason: "expired" },
    { topic: "command", count: 1, reason: "expired" },
  ]);
});
