/** Tests that closing many event streams at once does not block the event loop. */
import { once } from "node:events";
import { connect } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { startHttpHost } from "../../support/http-host.ts";

it("streams that end at once are closed over several event loop turns, so that heartbeats continue", async () => {
  const host = await autoClose(startHttpHost());
  const readers = Array.from({ length: 200 }, () => connect(host.port, "127.0.0.1"));
  for (const reader of readers) reader.write("GET /stream?topic=a HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
  await Promise.all(readers.map((reader) => once(reader, "data")));
  const open = (): number => host.httpServer.clients().length;
  expect(open()).toBe(200);
  for (const reader of readers) reader.destroy();
  const closedInTurn: number[] = [];
  for (let before = open(); before > 0; before = open()) {
    await nextTurn();
    closedInTurn.push(before - open());
  }
  // The bound is loose, because Node may run the close callbacks of two event loop turns together.
  expect(Math.max(...closedInTurn)).toBeLessThanOrEqual(110);
});
