/** Tests the MQTT keep-alive timeout. */
import { expect, it, vi } from "vitest";
import { KeepAlive, KeepAliveTimer } from "../../../src/protocols/mqtt/keep-alive.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function create(keepAliveSeconds: number): {
  clock: ManualClock;
  keepAlive: KeepAlive;
  silences: number[];
  paused: { is: boolean };
} {
  const clock = new ManualClock();
  const silences: number[] = [];
  const paused = { is: false };
  const keepAlive = new KeepAlive(new KeepAliveTimer(clock), keepAliveSeconds, {
    isPaused: () => paused.is,
    onSilent: () => silences.push(clock.monotonicMs()),
  });
  return { clock, keepAlive, silences, paused };
}

it("the keep-alive timeout fires once, after 1.5 times the keep-alive interval (MQTT-3.1.2-24)", () => {
  const { clock, silences } = create(2);
  clock.advance(2_999);
  expect(silences).toEqual([]);
  clock.advance(100_000);
  expect(silences).toEqual([3_000]);
});

it("each packet restarts the keep-alive timeout", () => {
  const { clock, keepAlive, silences } = create(2);
  for (let i = 0; i < 10; i += 1) {
    clock.advance(1_000);
    keepAlive.recordActivity();
  }
  clock.advance(100_000);
  expect(silences).toEqual([13_000]);
});

it("the keep-alive timeout does not fire while the server has paused reading", () => {
  const { clock, silences, paused } = create(2);
  paused.is = true;
  clock.advance(10_000);
  expect(silences).toEqual([]);
  paused.is = false;
  clock.advance(10_000);
  expect(silences).toEqual([12_000]);
});

it("stopping the keep-alive cancels its timer", () => {
  const { clock, keepAlive, silences } = create(2);
  keepAlive.stop();
  clock.advance(10_000);
  expect(silences).toEqual([]);
  expect(clock.nextTimerMs).toBeNull();
});

it("the keep-alive timeouts of a thousand clients share one timer", () => {
  const clock = new ManualClock();
  const after = vi.spyOn(clock, "after");
  const timer = new KeepAliveTimer(clock);
  const client = { isPaused: () => false, onSilent: vi.fn() };
  for (let nth = 0; nth < 1_000; nth += 1) new KeepAlive(timer, 60, client);
  clock.advance(90_000);
  expect(client.onSilent).toHaveBeenCalledTimes(1_000);
  expect(after).toHaveBeenCalledTimes(1);
});

it("each client times out at exactly its own deadline while others come and go", () => {
  const clock = new ManualClock();
  const timer = new KeepAliveTimer(clock);
  const silences: [seconds: number, atMs: number][] = [];
  const connect = (seconds: number): KeepAlive => {
    const keepAlive = new KeepAlive(timer, seconds, {
      isPaused: () => false,
      onSilent: () => {
        silences.push([seconds, clock.monotonicMs()]);
        keepAlive.stop();
      },
    });
    return keepAlive;
  };
  connect(60);
  const active = connect(4);
  const leaving = connect(2);
  connect(6);
  leaving.stop();
  leaving.stop();
  clock.advance(5_000);
  active.recordActivity();
  connect(1);
  clock.advance(100_000);
  expect(silences).toEqual([
    [1, 6_500],
    [6, 9_000],
    [4, 11_000],
    [60, 90_000],
  ]);
  expect(clock.nextTimerMs).toBeNull();
});
