/** Tests which way a monitoring call takes to a member. */
import { expect, test } from "vitest";
import { Calls } from "../../../cluster/calls.ts";
import { RelayedCalls } from "../../../cluster/relayed-calls.ts";
import type { PeerView } from "../../../cluster/transport/transport.ts";

function peer(id: string, isUp: boolean, isControlUp: boolean): PeerView {
  return { id, addresses: [], isAlive: true, link: { isUp, isControlUp, recentLosses: 0, downMs: 0 } };
}

test.each([
  ["a small call goes directly if only the control lane is up", false, true, "2"],
  ["a bulk call is relayed if only the control lane is up", true, true, "3"],
  ["a small call is relayed if the control lane is down", false, false, "3"],
])("%s", (_, isBulk, isControlUp, expected) => {
  const receivers: string[] = [];
  const send = (to: string): void => void receivers.push(to);
  const calls = new Calls({ group: 1, lastCall: 0, send, after: () => () => undefined });
  const relayed = new RelayedCalls(calls, () => [peer("2", false, isControlUp), peer("3", true, true)]);
  void relayed.call("2", "view", {}, { timeoutMs: 1_000, isBulk });
  expect(receivers).toEqual([expected]);
});
