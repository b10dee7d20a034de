/** Tests the delays of `followStream` with a fake clock. The file needs its own process because it counts timers. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { follow } from "./recorded-stream.ts";

beforeEach(() => void vi.spyOn(Math, "random").mockReturnValue(0));
afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
  vi.unstubAllGlobals();
});

describe("followStream", () => {
  /** No request reaches this URL, because these tests replace `fetch`. */
  const UNUSED = "http://app.invalid/events";
  const headers = { "content-type": "text/event-stream" };
  const busy = (seconds: string) => async () =>
    new Response("", { status: 429, headers: { "retry-after": seconds } });
  const silent: typeof fetch = async (_, init) => {
    const body = new ReadableStream({
      start: (controller) => init?.signal?.addEventListener("abort", () => controller.error()),
    });
    return new Response(body, { headers });
  };
  beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));

  it.each([
    ["Retry-After", 30_000, busy("30")],
    ["an excessive Retry-After", 300_000, busy("99999999")],
    ["a silent connection", 45_000, silent],
  ])("reconnects after %s in %i ms", async (_, delayMs, respond) => {
    const fetch = vi.fn(respond);
    const closing = new AbortController();
    follow(UNUSED, { fetch, signal: closing.signal });
    await vi.advanceTimersByTimeAsync(delayMs - 1);
    expect(fetch).toHaveBeenCalledTimes(1);
    await vi.advanceTimersByTimeAsync(10);
    expect(fetch).toHaveBeenCalledTimes(2);
    closing.abort();
    await vi.advanceTimersByTimeAsync(0);
    expect(vi.getTimerCount()).toBe(0);
  });

  it("retries a URL function that hangs", async () => {
    const { states } = follow(() => new Promise(() => undefined));
    await vi.advanceTimersByTimeAsync(25_000);
    expect(states).toEqual(["no_answer", "no_answer"]);
  });

  it("backs off when a server keeps asking it to reconnect at once", async () => {
    vi.mocked(Math.random).mockReturnValue(1);
    const fetch = vi.fn(async () => new Response("retry: 250\n", { headers }));
    follow(UNUSED, { fetch });
    await vi.advanceTimersByTimeAsync(6_000);
    expect(fetch).toHaveBeenCalledTimes(6);
  });

  it("reconnects at once when the browser goes online, unless the page is in the back/forward cache", async () => {
    const window = new EventTarget();
    vi.stubGlobal("addEventListener", window.addEventListener.bind(window));
    const fetch = vi.fn(busy("30"));
    follow(UNUSED, { fetch });
    const counts: number[] = [];
    for (const type of ["load", "pageshow", "online", "pagehide", "online", "pageshow"]) {
      window.dispatchEvent(new Event(type));
      await vi.advanceTimersByTimeAsync(1);
      counts.push(fetch.mock.calls.length);
    }
    expect(counts).toEqual([1, 1, 2, 2, 2, 3]);
  });
});
