/** Tests the CLI's retries: the delays are random, Retry-After is respected, and only retryable failures are repeated. */
import { afterEach, beforeEach, describe, expect, it, test, vi } from "vitest";
import { ClientFailure } from "../../../src/cli/base/failure.ts";
import { PublishRetries } from "../../../src/cli/pub/publisher.ts";
import { retryWaitMs } from "../../../src/cli/remote/http-failure.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const draw = (unit: number): void => void vi.spyOn(Math, "random").mockReturnValue(unit);
beforeEach(() => draw(0));
afterEach(() => void vi.restoreAllMocks());

describe("the wait before a retry", () => {
  test.each([
    [1, 500],
    [2, 1_000],
    [4, 4_000],
    [7, 10_000],
    [1_000, 10_000],
  ])("attempt %i waits below %i ms", (attempt, ceilingMs) => {
    expect(retryWaitMs(attempt)).toBe(0);
    draw(0.5);
    expect(retryWaitMs(attempt)).toBe(ceilingMs / 2);
  });

  it("adds jitter to the node's Retry-After, which it caps at 30 s", () => {
    expect(retryWaitMs(1, 3_600_000)).toBe(30_000);
    draw(0.5);
    expect(retryWaitMs(1, 2_000)).toBe(2_250);
  });
});

describe("the CLI's retry loop", () => {
  const overloaded = new ClientFailure("overloaded", "wait", { retryable: true });
  const unreachable = new ClientFailure("unreachable", "nobody is there");

  const beginning = () => {
    const clock = new ManualClock();
    const told: string[] = [];
    const onAway = ({ message }: Error): unknown => told.push(message);
    return { clock, told, retries: new PublishRetries(clock, onAway) };
  };

  /** Returns a task that fails for `forMs`. Each attempt takes one second. */
  const failing = (error: Error, clock: ManualClock, forMs = Number.POSITIVE_INFINITY) => {
    let calls = 0;
    const endMs = clock.monotonicMs() + forMs;
    const task = async (): Promise<string> => {
      calls += 1;
      clock.spend(1_000);
      if (clock.monotonicMs() > endMs) return "done";
      throw error;
    };
    return { task, calls: () => calls };
  };

  it("attempts a retryable failure five times in total", async () => {
    const { clock, told, retries } = beginning();
    const { task, calls } = failing(overloaded, clock);
    await expect(retries.run(task)).rejects.toBe(overloaded);
    expect({ calls: calls(), told }).toEqual({ calls: 5, told: [] });
  });

  it.each([new ClientFailure("invalid_topic", "no"), new Error("a bug")])(
    "does not retry %s, even if the node has responded before",
    async (error) => {
      const { clock, retries } = beginning();
      await retries.run(async () => "met");
      const { task, calls } = failing(error, clock);
      await expect(retries.run(task)).rejects.toBe(error);
      expect(calls()).toBe(1);
    },
  );

  it("keeps retrying rate_limited for longer than it waits for an unreachable node", async () => {
    const { clock, retries } = beginning();
    await retries.run(async () => "met");
    const limited = new ClientFailure("rate_limited", "wait", { retryable: true });
    expect(await retries.run(failing(limited, clock, 70_000).task)).toBe("done");
  });

  it("does not retry an unreachable address that has never responded", async () => {
    const { clock, retries } = beginning();
    const { task, calls } = failing(unreachable, clock);
    await expect(retries.run(task)).rejects.toBe(unreachable);
    expect(calls()).toBe(1);
  });

  it.each([unreachable, overloaded])(
    "waits through a slow restart of a node that has responded before: %s",
    async (error) => {
      const { clock, told, retries } = beginning();
      await retries.run(async () => "met");
      expect(await retries.run(failing(error, clock, 45_000).task)).toBe("done");
      expect(told).toEqual([error.message]);
    },
  );

  /** Returns a task that fails with each code in turn, then with the last one forever. */
  const failingWith = (...codes: string[]) => {
    const failures = codes.map((code) => new ClientFailure(code, `said ${code}`, { retryable: true }));
    return async (): Promise<never> => {
      throw failures.length > 1 ? failures.shift() : failures[0];
    };
  };

  it.each(["outcome_unknown", "connection_lost", "no_answer", "http_504"])(
    "reports %s, whose outcome is unknown, even if a later attempt is refused",
    async (code) => {
      const { retries } = beginning();
      await expect(retries.run(failingWith("overloaded", code, "no_leader"))).rejects.toMatchObject({
        code,
        message: `said ${code}; the last try: no_leader`,
      });
    },
  );

  it("gives up on a node that never responds after about 30 seconds", async () => {
    const { clock, retries } = beginning();
    const hung = async (): Promise<never> => {
      clock.spend(15_000);
      throw new ClientFailure("no_answer", "silence", { retryable: true });
    };
    await expect(retries.run(hung)).rejects.toMatchObject({ code: "no_answer", message: "silence" });
    expect(clock.monotonicMs()).toBeLessThanOrEqual(45_000);
  });

  it("eventually gives up on an unreachable node that has responded before", async () => {
    const { clock, retries } = beginning();
    await retries.run(async () => "met");
    await expect(retries.run(failing(unreachable, clock).task)).rejects.toBe(unreachable);
    expect(clock.monotonicMs()).toBeLessThan(120_000);
  });
});
