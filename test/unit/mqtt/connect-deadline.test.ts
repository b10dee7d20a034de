/** Tests the timeout for CONNECT. It is long while few connections are pending, and is extended while bytes keep arriving. */
import { beforeEach, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { ConnectDeadline, PendingConnects } from "../../../src/protocols/mqtt/handshake.ts";
import { ManualClock } from "../../support/manual-clock.ts";

let clock: ManualClock;
let pending: PendingConnects;
let over: string[];
beforeEach(() => {
  clock = new ManualClock();
  pending = new PendingConnects(clock);
  over = [];
});

/** Starts the timeout of a connection, whose name is added to `over` when it times out. */
function open(name: string): ConnectDeadline {
  const deadline = new ConnectDeadline(pending, () => {
    over.push(name);
    deadline.cancel();
  });
  return deadline;
}

it("a connection that sends nothing times out after 30 seconds", () => {
  open("silent");
  clock.advance(29_999);
  expect(over).toEqual([]);
  clock.advance(1);
  expect(over).toEqual(["silent"]);
  expect(pending.waiting).toBe(0);
  expect(clock.nextTimerMs).toBeNull();
});

it("each incoming byte restarts the CONNECT timeout, up to five minutes in total", () => {
  const deadline = open("slow");
  for (let second = 25; second < 300; second += 25) {
    clock.advance(25_000);
    deadline.extend();
  }
  expect(over).toEqual([]);
  clock.advance(24_999);
  expect(over).toEqual([]);
  clock.advance(1);
  expect(over).toEqual(["slow"]);
});

it("when too many connections await their CONNECT, the oldest ones time out after five seconds", () => {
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

it("a cancelled CONNECT timeout never fires", () => {
  const deadline = open("known");
  deadline.cancel();
  deadline.cancel();
  expect(pending.waiting).toBe(0);
  clock.advance(limits.connectMsMax);
  expect(over).toEqual([]);
});
