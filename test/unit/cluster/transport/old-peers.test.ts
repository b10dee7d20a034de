/** Tests that a peer from before 1.3.0, which states no process id, gets no link and is reported as too old. */
import { expect, it, onTestFinished } from "vitest";
import { makePeer, startPair } from "../../../support/tcp-nodes.ts";

const WAIT = { timeout: 20_000 };

it("a running peer without a process id is refused, and counts as too old until it stops", {
  timeout: 60_000,
}, async () => {
  const [current, old] = [makePeer("1"), makePeer("2", { processId: "" })];
  const pair = await startPair(current, old);
  onTestFinished(() => pair.close());
  const refusal = { code: "peer_version", text: expect.stringContaining("or go through 1.3.0") };
  await expect.poll(() => current.refused, WAIT).toContainEqual({ peer: "2", ...refusal });
  await expect.poll(() => old.refused, WAIT).toContainEqual({ peer: "1", ...refusal });
  expect(current.transport.peers()).toMatchObject([{ id: "2", isAlive: false, isTooOld: true }]);
  expect([current.met, old.met]).toEqual([[], []]);

  await old.transport.stop();
  await expect
    .poll(() => current.transport.peers(), WAIT)
    .toMatchObject([{ isAlive: false, isTooOld: false }]);
});
