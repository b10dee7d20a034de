/** Tests how a bridge recognizes its own messages when a remote broker without MQTT's No Local option sends them back. */
import { expect, it } from "vitest";
import { Echoes } from "../../../src/protocols/bridge/link-echoes.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { linkMessage } from "./played-bridge.ts";

it("a message's fingerprint depends only on its topic and payload", () => {
  const of = (topic: string, body: string, retain = false) =>
    Echoes.fingerprintOf(linkMessage(body, { topic, retain }));
  expect(of("a", "b", true)).toBe(of("a", "b"));
  expect(new Set([of("a", "b"), of("ab", ""), of("a", "c"), of("c", "b")]).size).toBe(4);
});

it("a bridge expects the remote broker to echo a message once for each time that it was sent", () => {
  const echoes = new Echoes(new ManualClock());
  for (const sent of "aab") echoes.expect(sent);
  expect([..."caaab"].map((it) => echoes.take(it))).toEqual([false, true, true, false, true]);
});

it("a bridge stops expecting the echo of a sent message after 30 seconds", () => {
  const clock = new ManualClock();
  const echoes = new Echoes(clock);
  for (const sent of "abc") echoes.expect(sent);
  clock.advance(29_999);
  expect(echoes.take("a")).toBe(true);
  clock.advance(1);
  echoes.expect("c");
  expect([..."bcc"].map((it) => echoes.take(it))).toEqual([false, true, false]);
});

it("a bridge that expects more than 65,536 echoes of sent messages forgets the oldest", () => {
  const echoes = new Echoes(new ManualClock());
  for (let sent = 0; sent <= 65_536; sent += 1) echoes.expect(String(sent));
  expect(["0", "1", "65536"].map((it) => echoes.take(it))).toEqual([false, true, true]);
});
