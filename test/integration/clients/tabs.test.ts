/** Tests browser tabs that share one connection to a stream. Every tab must get each message once and in order. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { whilePageActive } from "../../../clients/js/src/streams/page-lifecycle.ts";
import type { Cursor } from "../../../clients/js/src/streams/stream-item.ts";
import { seededRandom } from "../../../load/lib/support.ts";
import { PlayedSite, type PlayedTab } from "./played-tabs.ts";

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance"] });
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

/** Runs pending promises and advances the fake clock by `ms`. */
const pass = (ms = 0): Promise<unknown> => vi.advanceTimersByTimeAsync(ms);

/** A subscriber in a tab, which records what it receives. */
class Reader {
  readonly tab: PlayedTab;
  readonly got: number[] = [];
  readonly states: string[] = [];
  readonly #ending = new AbortController();
  readonly over: Promise<void>;

  constructor(tab: PlayedTab, cursor: Cursor, { name = "s", retained = false } = {}) {
    this.tab = tab;
    this.over = this.#read(cursor, name, retained);
  }

  /** Whether it is still reading, in a tab that is still open. */
  get isPresent(): boolean {
    return !this.#ending.signal.aborted && !this.tab.isGone;
  }

  leave(): Promise<void> {
    this.#ending.abort();
    return this.over;
  }

  async #read(cursor: Cursor, name: string, retained: boolean): Promise<void> {
    const { tabs, readFrom } = this.tab;
    const onConnection = ({ state }: { readonly state: string }): void => void this.states.push(state);
    const { signal } = this.#ending;
    for await (const item of tabs.read(name, readFrom, cursor, signal, onConnection, retained)) {
      if (item.kind === "message") this.got.push(item.record.offset);
    }
  }
}

describe("browser tabs that read the same stream", () => {
  it("do not repeat retained messages when the browser goes online again", async () => {
    const events = new EventTarget();
    vi.stubGlobal("document", {});
    vi.stubGlobal("addEventListener", events.addEventListener.bind(events));
    const site = new PlayedSite();
    const { tabs, readFrom } = site.open();
    const ending = new AbortController();
    const starts: unknown[] = [];
    const items = whilePageActive(
      { cursor: { after: "0~retained" }, retained: true, signal: ending.signal },
      ({ cursor, retained, signal }) => {
        starts.push([cursor, retained]);
        return tabs.read("s", readFrom, "live", signal, () => undefined, retained);
      },
    );
    const offsets: number[] = [];
    const reading = (async () => {
      for await (const item of items) if (item.kind === "message") offsets.push(item.record.offset);
    })();
    await pass(16_000);
    events.dispatchEvent(new Event("online"));
    await pass();
    ending.abort();
    await reading;
    expect([offsets, starts[1]]).toEqual([[0], [{ after: "0" }, false]]);
  });

  it("share one connection", async () => {
    const site = new PlayedSite();
    const readers = [new Reader(site.open(), "live")];
    await pass();
    for (let i = 0; i < 4; i += 1) readers.push(new Reader(site.open(), "live"));
    await pass();
    site.publish();
    site.publish();
    await pass();
    expect(site.connections).toBe(1);
    expect(readers.map(({ got }) => got)).toEqual(readers.map(() => [1, 2]));
    expect(readers.map(({ states }) => states)).toEqual(readers.map(() => ["open"]));
  });

  it("open no second connection for a new reader that starts at a recent event id", async () => {
    const site = new PlayedSite();
    const first = new Reader(site.open(), "live");
    await pass();
    site.publish();
    site.publish();
    await pass();
    const later = ["1", "3"].map((after) => new Reader(site.open(), { after, isFresh: true }));
    await pass();
    site.publish();
    site.publish();
    await pass();
    expect([first, ...later].map(({ got }) => got)).toEqual([[1, 2, 3, 4], [2, 3, 4], [4]]);
    expect(site.opened).toBe(1);
  });

  it("use one connection per distinct stream, and none when there is no reader", async () => {
    const site = new PlayedSite();
    const tab = site.open();
    const readers = [
      new Reader(tab, "live", { name: "a" }),
      new Reader(tab, "live", { name: "b" }),
      new Reader(tab, "live", { name: "b" }),
    ];
    await pass();
    expect(site.connections).toBe(2);
    await Promise.all(readers.map((reader) => reader.leave()));
    await pass();
    expect(site.connections).toBe(0);
    // A new reader can start after all others have left.
    const later = new Reader(tab, "live", { name: "a" });
    await pass();
    site.publish();
    await pass();
    expect(later.got).toEqual([1]);
  });

  it.each([
    ["is closed", (reader: Reader) => reader.leave()],
    ["crashes", async (reader: Reader) => reader.tab.crash()],
  ])("resume without loss when the connected tab %s", async (_, end) => {
    const site = new PlayedSite();
    const [first, second] = [new Reader(site.open(), "live"), new Reader(site.open(), "live")];
    await pass();
    site.publish();
    await pass();
    const ending = end(first);
    site.publish();
    await pass();
    await ending;
    site.publish();
    await pass();
    expect(second.got).toEqual([1, 2, 3]);
    expect(site.connections).toBe(1);
  });

  it("take over from a frozen tab, which also misses nothing after it thaws", async () => {
    const site = new PlayedSite();
    const [first, second] = [new Reader(site.open(), "live"), new Reader(site.open(), "live")];
    await pass();
    first.tab.freeze();
    for (let i = 0; i < 3; i += 1) site.publish();
    await pass(39_000);
    expect(second.got).toEqual([]);
    await pass(7_000);
    expect(second.got).toEqual([1, 2, 3]);
    first.tab.thaw();
    site.publish();
    await pass();
    expect([first.got, second.got]).toEqual([
      [1, 2, 3, 4],
      [1, 2, 3, 4],
    ]);
    expect(site.connections).toBe(1);
  });

  it("let a reader with an older cursor use its own connection until it has caught up", async () => {
    const site = new PlayedSite();
    for (let i = 0; i < 5; i += 1) site.publish();
    const first = new Reader(site.open(), "live");
    await pass();
    const [all, some] = [new Reader(site.open(), "earliest"), new Reader(site.open(), { after: "3" })];
    await pass();
    expect([all.got, some.got]).toEqual([
      [1, 2, 3, 4, 5],
      [4, 5],
    ]);
    site.publish();
    await pass();
    expect([first.got, all.got.at(-1), some.got.at(-1)]).toEqual([[6], 6, 6]);
    expect(site.connections).toBe(1);
  });

  it("that started at different positions merge into one connection, even while the stream is idle", async () => {
    const site = new PlayedSite();
    site.publish();
    site.publishElsewhere();
    const readers = [new Reader(site.open(), "live")];
    await pass();
    site.publishElsewhere();
    for (let i = 0; i < 4; i += 1) readers.push(new Reader(site.open(), { after: "1" }));
    await pass();
    expect(site.connections).toBe(5);
    await pass(16_000);
    expect(site.connections).toBe(1);
    site.publish();
    await pass();
    expect(readers.map(({ got }) => got)).toEqual(readers.map(() => [4]));
  });

  it("keep their one shared connection open while the stream is idle", async () => {
    const site = new PlayedSite();
    for (let i = 0; i < 3; i += 1) new Reader(site.open(), "live");
    await pass(600_000);
    expect(site.opened).toBe(1);
  });

  it("give a tab its own connection while the node that it uses lags behind", async () => {
    const site = new PlayedSite();
    site.publish();
    const behind = site.open();
    behind.fallBehind();
    site.publish();
    new Reader(site.open(), "live");
    await pass();
    const reader = new Reader(behind, { after: "1" });
    await pass(60_000);
    expect(reader.got).toEqual([]);
    behind.catchUp();
    await pass(60_000);
    site.publish();
    await pass();
    expect(reader.got).toEqual([2, 3]);
    expect(site.connections).toBe(1);
  });

  it("lose no message when one tab reads from a node whose disk is stalled", async () => {
    const site = new PlayedSite();
    const first = new Reader(site.open(), "live");
    await pass();
    site.publish();
    site.publish();
    const stalled = site.open();
    stalled.stall();
    const reader = new Reader(stalled, "earliest");
    await pass(60_000);
    expect(reader.got).toEqual([]);
    stalled.goOn();
    await pass();
    site.publish();
    await pass();
    expect([first.got, reader.got]).toEqual([
      [1, 2, 3],
      [1, 2, 3],
    ]);
    expect(site.connections).toBe(1);
  });

  it.each([
    ["in the same tab", (_: PlayedSite, tab: PlayedTab) => tab],
    ["in another tab", (site: PlayedSite) => site.open()],
  ])("deliver no old messages to a live reader %s while another reader replays", async (_, tabOf) => {
    const site = new PlayedSite();
    for (let i = 0; i < 3; i += 1) site.publish();
    const tab = site.open();
    const all = new Reader(tab, "earliest");
    const live = new Reader(tabOf(site, tab), "live");
    await pass();
    const later = new Reader(tabOf(site, tab), "live");
    await pass();
    site.publishElsewhere();
    site.publish();
    await pass();
    expect([all.got, live.got, later.got]).toEqual([[1, 2, 3, 5], [5], [5]]);
    expect(site.connections).toBe(1);
  });

  it("deliver the retained messages to each reader that asks, and then share one connection", async () => {
    const site = new PlayedSite();
    const readers = [1, 2, 3].map(() => new Reader(site.open(), "live", { retained: true }));
    await pass();
    site.publishElsewhere();
    readers.push(new Reader(site.open(), "live", { retained: true }));
    await pass(46_000);
    expect(site.connections).toBe(1);
    site.publish();
    await pass();
    expect(readers.map(({ got }) => got)).toEqual(readers.map(() => [0, 2]));
  });

  it("keep working when one reader's cursor is refused", async () => {
    const site = new PlayedSite();
    const tab = site.open();
    const stale = new Reader(tab, { after: "of another stream" });
    const refusal = expect(stale.over).rejects.toMatchObject({ code: "invalid_cursor" });
    const others = [new Reader(tab, "live"), new Reader(tab, "live"), new Reader(site.open(), "live")];
    await pass();
    await refusal;
    site.publish();
    await pass();
    expect(others.map(({ got }) => got)).toEqual([[1], [1], [1]]);
    expect(site.connections).toBe(1);
  });

  it("deliver every message to a reader that has fallen far behind", async () => {
    const site = new PlayedSite();
    const tab = site.open();
    new Reader(tab, "live");
    await pass();
    const { tabs, readFrom } = tab;
    const slow = tabs.read("s", readFrom, "live", new AbortController().signal, () => undefined);
    const first = slow.next();
    await pass();
    site.publish();
    expect((await first).value).toMatchObject({ id: "1" });
    for (let i = 0; i < 3_000; i += 1) site.publish();
    await pass();
    for (let id = 2; id <= 3_001; id += 1) {
      let next = await slow.next();
      if (next.value?.kind === "open") next = await slow.next();
      expect(next.value).toMatchObject({ kind: "message", id: String(id) });
    }
    expect(site.connections).toBe(1);
  });
});

/** One random run: tabs open, crash, freeze and thaw, their nodes lag, and readers start at any position. */
async function live(seed: number): Promise<void> {
  const random = seededRandom(seed);
  const below = (count: number): number => Math.floor(random() * count);
  const site = new PlayedSite();
  const readers: { readonly reader: Reader; readonly from: number | null }[] = [];
  const frozen = new Set<PlayedTab>();
  const deeds: (() => void)[] = [
    () => site.publish(),
    () => site.publish(),
    () => site.publish(),
    () => site.publishElsewhere(),
    () => [...site.tabs][below(site.tabs.size)]?.fallBehind(),
    () => [...site.tabs][below(site.tabs.size)]?.catchUp(),
    () => [...site.tabs][below(site.tabs.size)]?.stall(),
    () => [...site.tabs][below(site.tabs.size)]?.goOn(),
    () => {
      const tabs = [...site.tabs].filter((tab) => !frozen.has(tab));
      const tab = tabs[below(2 * tabs.length)] ?? site.open();
      const after = below(site.head + 1);
      const [cursor, from] = [
        ["live", null] as const,
        ["earliest", 0] as const,
        [{ after: String(after) }, after] as const,
      ][below(3)]!;
      readers.push({ reader: new Reader(tab, cursor, { retained: below(4) === 0 }), from });
    },
    () => void readers[below(readers.length)]?.reader.leave(),
    () => [...site.tabs][below(site.tabs.size)]?.crash(),
    () => {
      const tab = [...site.tabs][below(site.tabs.size)];
      if (tab === undefined || frozen.has(tab)) return;
      tab.freeze();
      frozen.add(tab);
    },
    () => {
      for (const tab of frozen) tab.thaw();
      frozen.clear();
    },
  ];
  for (let step = 0; step < 60; step += 1) {
    deeds[below(deeds.length)]?.();
    if (below(3) > 0) await pass([0, 1, 500, 10_000, 50_000][below(5)]);
  }
  for (const tab of frozen) tab.thaw();
  for (const tab of site.tabs) {
    tab.catchUp();
    tab.goOn();
  }
  await pass(60_000);
  site.publish();
  await pass(60_000);
  for (const { reader, from } of readers) {
    const got = reader.got.filter((number) => number > 0);
    const first = from === null ? got[0] : site.after(from);
    expect(got).toEqual(got.map((_, index) => (index === 0 ? first : site.after(got[index - 1]!))));
  }
  const present = readers.filter(({ reader }) => reader.isPresent);
  for (const { reader } of present) expect(reader.got.at(-1)).toBe(site.head);
  expect(site.connections).toBe(present.length === 0 ? 0 : 1);
  for (const { reader } of present) await reader.leave();
  // Clear the timers of crashed tabs.
  vi.clearAllTimers();
}

it("in 200 random runs of tabs sharing a stream, no reader misses a message or gets one twice", async () => {
  for (let seed = 1; seed <= 200; seed += 1) {
    await live(seed).catch((failure: unknown) => {
      throw new Error(`seed ${seed}`, { cause: failure });
    });
  }
});
