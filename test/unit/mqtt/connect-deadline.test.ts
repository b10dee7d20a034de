/** How long streams may wait without a client: long while they are few, and as long as a CONNECT keeps coming. */
import { PassThrough } from "node:stream";
import { beforeEach, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.js";
import { ConnectDeadline, PendingConnects } from "../../../src/protocols/mqtt/handshake.js";
import { ManualClock } from "../../support/manual-clock.js";

let clock: ManualClock;
let pending: PendingConnects;
let over: string[];
beforeEach(() => {
  clock = new ManualClock();
  pending = new PendingConnects(clock);
  over = [];
});

/** A stream that is sent away when its time is over. */
function open(name: string): { readonly stream: PassThrough; readonly deadline: ConnectDeadline } {
  const stream = new PassThrough();
  const deadline = new ConnectDeadline(pending, stream, () => {
    over.push(name);
    deadline.cancel();
  });
  return { stream, deadline };
}

it("one that says nothing has half a minute", () => {
  open("silent");
  clock.advance(29_999);
  expect(over).toEqual([]);
  clock.advance(1);
  expect(over).toEqual(["silent"]);
  expect(pending.waiting).toBe(0);
  expect(clock.nextTimerMs).toBeNull();
});

it("each part that comes gives as much time again, up to five minutes in all", () => {
  const { stream } = open("slow");
  for (let second = 25; second < 300; second += 25) {
    clock.advance(25_000);
    stream.emit("data", Buffer.of(0));
  }
  expect(over).toEqual([]);
  clock.advance(24_999);
  expect(over).toEqual([]);
  clock.advance(1);
  expect(over).toEqual(["slow"]);
});

it("while many wait each has five seconds, until no more are left than may be", () => {
  for (let index = 0; index < limits.handshakesMax + 2; index += 1) open(`stranger ${index}`);
  clock.advance(4_999);
  expect(over).toEqual([]);
  clock.advance(1);
  expect(over).toEqual(["stranger 0", "stranger 1"]);
  expect(pending.waiting).toBe(limits.handshakesMax);
  clock.advance(24_999);
  expect(over).toHaveLength(2);
  clock.advance(1);
  expect(pending.waiting).toBe(0);
});

it("one whose client is known is not watched any more", () => {
  const { stream, deadline } = open("known");
  deadline.cancel();
  deadline.cancel();
  expect(pending.waiting).toBe(0);
  expect(stream.listenerCount("data")).toBe(0);
  clock.advance(limits.connectMsMax);
  expect(over).toEqual([]);
});
