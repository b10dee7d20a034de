/**
 * Tests how a job worker extends the leases on its jobs, with a fake clock. The file needs its own process because it
 * counts timers, and timers from other test files would be counted too.
 */
import { afterEach, describe, expect, it, vi } from "vitest";
import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import { type JobSource, pullJobs } from "../../../clients/js/src/jobs/pulling.ts";

afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

describe("a worker's loop", () => {
  /** Starts a loop on a mock source whose pulls each return `count` jobs with leases of 3 s. */
  function played(count: number, stale: readonly string[] = []) {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
    const record = { topic: "t", offset: 0, timestamp: 1, payload: "", attempt: 1 };
    const messages = Array.from({ length: count }, (_, nth) => ({
      ...record,
      id: `${nth}`,
      receipt: `r${nth}`,
    }));
    const ack = vi.fn<JobSource["ack"]>(async () => ({ stale }));
    const pull = async () => ({ messages, ackWaitSeconds: 3 });
    const jobs = pullJobs({ pull, ack, onOpen: () => undefined, onLost: () => 0 });
    return { jobs, ack, sent: () => ack.mock.calls.map(([acks]) => acks) };
  }

  it("extends the leases of running and prefetched jobs, also after a failure, and leaves no timer behind", async () => {
    const { jobs, ack, sent } = played(2);
    const { value: job } = await jobs.next();
    ack.mockRejectedValueOnce(new Error("no node"));
    await vi.advanceTimersByTimeAsync(2_000);
    await job?.acknowledge({ outcome: "done" });
    await vi.advanceTimersByTimeAsync(1_000);
    const both = { extend: ["r0", "r1"] };
    expect(sent()).toEqual([both, both, { done: ["r0"] }, { extend: ["r1"] }]);
    await jobs.return();
    expect(vi.getTimerCount()).toBe(0);
  });

  it("skips a prefetched job whose lease was lost while the event loop was blocked", async () => {
    const { jobs } = played(3, ["r1"]);
    await jobs.next();
    vi.spyOn(performance, "now").mockReturnValue(performance.now() + 5_000);
    expect((await jobs.next()).value?.record.id).toBe("2");
    await jobs.return();
  });

  it("keeps retrying extensions and acknowledgements through any outage, until it ends", async () => {
    const { jobs, ack } = played(2);
    const away = new JangadaError("no_leader", "no leader", { status: 503 });
    const { value: job } = await jobs.next();
    ack.mockRejectedValue(away);
    await vi.advanceTimersByTimeAsync(600_000);
    const answered = job?.acknowledge({ outcome: "done" });
    await vi.advanceTimersByTimeAsync(600_000);
    ack.mockResolvedValue({ stale: [] });
    await vi.advanceTimersByTimeAsync(1_000);
    expect([job?.lost.aborted, await answered]).toEqual([false, true]);
    ack.mockRejectedValue(away);
    const last = (await jobs.next()).value?.acknowledge({ outcome: "done" });
    await Promise.all([jobs.return(), vi.advanceTimersByTimeAsync(1_000)]);
    await expect(last).rejects.toBe(away);
  });

  it("sends acknowledgements in batches of at most 250", async () => {
    const { jobs, ack, sent } = played(600);
    const first = Promise.resolve().then(
      () => new Promise((resolve) => setTimeout(resolve, 1, { stale: [] })),
    );
    ack.mockReturnValueOnce(first);
    for (let nth = 0; nth < 600; nth += 1) void (await jobs.next()).value?.acknowledge({ outcome: "done" });
    await Promise.all([jobs.return(), vi.advanceTimersByTimeAsync(1)]);
    expect(sent().map(({ done }) => done?.length)).toEqual([1, 250, 250, 99]);
  });
});
