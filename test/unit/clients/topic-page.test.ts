/** Tests the logic of the dashboard's topic page: fields, payload diffs, permissions and history paging. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { overlaps } from "../../../clients/dashboard/src/permissions.ts";
import { differenceOf, stepOf } from "../../../clients/dashboard/src/topic/diff.ts";
import { MessageList } from "../../../clients/dashboard/src/topic/feed.ts";
import { topicWithin } from "../../../clients/dashboard/src/topic/filters.ts";
import { positionOf, type ReadPage, type Stored } from "../../../clients/dashboard/src/topic/pages.ts";
import { lineOf } from "../../../clients/dashboard/src/topic/stored.ts";
import {
  flattenJsonFields,
  numericFieldsOf,
  parseNumericValue,
  WHOLE,
} from "../../../src/base/readings/fields.ts";

describe("the fields of a payload", () => {
  it("are listed by path, with numbers exactly as published", () => {
    const text = '{"a":{"b":[1.10,{"c":9007199254740993}],"d":{ }},"x.y":"{[,","":null,"\\u00e9":[]}';
    expect([...flattenJsonFields(text)!]).toEqual([
      ["a.b[0]", "1.10"],
      ["a.b[1].c", "9007199254740993"],
      ["a.d", "{}"],
      ['["x.y"]', '"{[,"'],
      ['[""]', "null"],
      ["é", "[]"],
    ]);
  });

  it("are the leaves of any JSON document, each with a distinct path", async () => {
    const leaves = (value: unknown): string[] =>
      typeof value === "object" && value !== null && Object.keys(value).length > 0
        ? Object.values(value).flatMap(leaves)
        : [JSON.stringify(value)];
    await fc.assert(
      fc.property(fc.array(fc.jsonValue(), { minLength: 1 }), (value) => {
        expect([...flattenJsonFields(JSON.stringify(value, null, 1))!.values()]).toEqual(leaves(value));
      }),
    );
  });

  it("are not listed for a scalar, invalid JSON, or paths that would use too much memory", () => {
    for (const text of ["21.5", '{"a":', `{"${"k".repeat(100_000)}":[${"1,".repeat(50_000)}1]}`]) {
      expect(flattenJsonFields(text)).toBeNull();
    }
  });

  it.each([
    ["21.5", 21.5],
    [' "21.5"\n', 21.5],
    ["-1e3", -1_000],
    ["ON", 1],
    ['"off"', 0],
    ["true", 1],
    ["CLOSE", 0],
    ["21.5 °C", 21.5],
    ["238V", 238],
    ["0.25A", 0.25],
    ["45%", 45],
    ["-3,7", -3.7],
    ["0,125 kWh", 0.125],
    ...["", '""', "null", "0x10", "0xFF", "1A", "1,234", "1e999", "1.2.3", "constructor"].map(
      (text) => [text, null] as const,
    ),
  ] as const)("%j is charted as %j", (text, number) => {
    expect(parseNumericValue(text)).toBe(number);
  });

  it("are offered for charts if they have a numeric value", () => {
    const fields = numericFieldsOf('{"ts":1700000000,"state":"ON","name":"a","env":{"temp":"21.5"}}');
    expect([...fields.keys()]).toEqual(["ts", "state", "env.temp"]);
    expect([...numericFieldsOf("21.5\n")]).toEqual([[WHOLE, "21.5"]]);
    expect(numericFieldsOf("hello").size).toBe(0);
  });
});

describe("the diff of two payloads", () => {
  const changes = (before: string, after: string): unknown => {
    const difference = differenceOf(before, after);
    return "changes" in difference ? difference.changes.map(Object.values) : difference.kind;
  };

  it("names the JSON fields that were changed, added and removed", () => {
    expect(
      changes('{"a":1,"n":{"id":9007199254740992},"gone":0}', '{"n":{"id":9007199254740993},"a":1,"new":[]}'),
    ).toEqual([
      ["n.id", "9007199254740992", "9007199254740993"],
      ["new", undefined, "[]"],
      ["gone", "0", undefined],
    ]);
    expect(changes('{"a":1,"b":2}', '{"b":2, "a":1}')).toBe("same fields");
  });

  it("compares other text line by line", () => {
    expect(changes("ON", "OFF")).toEqual([["", "ON", "OFF"]]);
    expect(changes("a\nb\nc\nd\ne", "new\na\nB\nc\ne")).toEqual([
      ["line 1", undefined, "new"],
      ["line 3", "b", "B"],
      ["line 4", "d", undefined],
    ]);
    expect(changes("a", "a")).toBe("same");
    expect(changes("a", "b".repeat(300_000))).toBe("too large");
  });

  it("accounts for every added and removed line", async () => {
    const lines = fc.array(fc.constantFrom("a", "b", "c", ""), { minLength: 1 });
    await fc.assert(
      fc.property(lines, lines, (old, now) => {
        const difference = differenceOf(old.join("\n"), now.join("\n"));
        const all = "changes" in difference ? difference.changes : [];
        const [removed, added] = [
          all.flatMap(({ before }) => before ?? []),
          all.flatMap(({ after }) => after ?? []),
        ];
        expect([...old, ...added].sort()).toEqual([...now, ...removed].sort());
      }),
    );
  });

  it.each([
    ["21.4", "21.7", "+0.3"],
    ["1", "-0.25", "−1.25"],
    ["1.0", "1", null],
    ["9007199254740992", "9007199254740995", null],
    ["ON", "1", null],
  ])("shows a change from %s to %s with the delta %s", (before, after, step) => {
    expect(stepOf({ place: "", before, after })).toBe(step);
  });
});

it("a payload preview is text, even if truncated inside a character, and hex only for binary data", () => {
  const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
  expect(lineOf(bytes('{\n  "a": 1\n}'), "formatted")).toBe('{ "a": 1 }');
  expect(lineOf(bytes(`a${"é".repeat(500)}`), "formatted")).toMatch(/^aé+…$/);
  expect(lineOf(new Uint8Array([0xff, 0x41]), "formatted")).toBe("ff 41");
});

it.each([
  ["a/b", "a/#", "a/b"],
  ["a", "a/#", "a"],
  ["#", "devices/7/#", "devices/7/test"],
  ["+/temp", "house/+", "house/temp"],
  ["a/#", "a", "a"],
  ["a/+", "a/b/c", undefined],
  ["$dead/x", "#", undefined],
])("the overlap of filter %s and grant %s gives the example topic %s", (filter, grant, topic) => {
  expect(topicWithin(filter, [grant])).toBe(topic);
  expect(overlaps(grant, filter)).toBe(topic !== undefined);
});

/** A fake of one topic's history among other topics, paged as a node pages it. */
class History {
  readonly messages: Stored[] = [];
  head = 0;
  /** Simulates the node's byte limit on a page. */
  pageMax = 1_000;
  sent = 0;

  publish(count: number, othersBefore = 0): void {
    for (let made = 0; made < count; made += 1) {
      const offset = this.messages.length;
      this.head += othersBefore + 1;
      this.messages.push({
        id: `${this.head}-0-abcd`,
        topic: "t",
        offset,
        timestamp: offset,
        payload: String(offset),
      });
    }
  }

  readonly read: ReadPage = async (_, { after, before, last, limit = last }) => {
    const position = `${this.head}-0-abcd`;
    if (before !== undefined) {
      const older = this.messages.filter(({ id }) => positionOf(id) < positionOf(String(before)));
      const messages = older.slice(-Math.min(Number(limit), this.pageMax));
      return {
        messages,
        next: null,
        previous: messages.length < older.length ? messages[0]!.id : null,
        position,
      };
    }
    const matching =
      last === undefined
        ? this.messages.filter(({ id }) => positionOf(id) > positionOf(String(after ?? 0)))
        : this.messages.slice(Math.max(0, this.messages.length - Number(last)));
    const messages = matching.slice(0, Math.min(Number(limit), this.pageMax));
    this.sent += messages.length;
    const next = messages.length < matching.length ? messages.at(-1)!.id : null;
    return { messages, next, position };
  };
}

const upTo = (end: number, start = 0): number[] => Array.from({ length: end - start }, (_, at) => start + at);
const offsetsOf = (feed: MessageList): number[] =>
  feed.state.lines.map(({ message }) => message.offset).reverse();

describe("the list of messages", () => {
  it("pages back through dense and sparse history, and lists each message once", async () => {
    const bursts = fc.array(
      fc.tuple(fc.integer({ min: 1, max: 120 }), fc.constantFrom(0, 3, 1_000, 50_000_000)),
      { minLength: 1, maxLength: 5 },
    );
    await fc.assert(
      fc.property(bursts, async (runs) => {
        const history = new History();
        for (const [count, others] of runs) history.publish(count, others);
        const feed = new MessageList(history.read, "");
        await feed.poll();
        while (feed.state.hasOlder) await feed.older();
        expect(offsetsOf(feed)).toEqual(upTo(history.messages.length));
      }),
      { numRuns: 50 },
    );
  });

  it("fetches only the newest messages when thousands arrive at once, and marks the gap", async () => {
    const history = new History();
    const feed = new MessageList(history.read, "now");
    const gaps = (): number[] =>
      feed.state.lines.filter(({ missing }) => missing).map(({ message }) => message.offset);
    await feed.poll();
    history.publish(100);
    await feed.poll();
    expect([offsetsOf(feed), gaps()]).toEqual([upTo(100), []]);
    for (const end of [5_100, 10_100]) {
      history.publish(5_000);
      history.sent = 0;
      expect((await feed.poll()).isFlooded).toBe(true);
      expect([offsetsOf(feed).slice(-100), gaps()[0]]).toEqual([upTo(end, end - 100), end - 100]);
      expect(history.sent).toBeLessThanOrEqual(200);
    }
    history.publish(100);
    expect((await feed.poll()).isFlooded).toBe(false);
    expect([offsetsOf(feed), gaps()]).toEqual([upTo(10_200, 10_000), [10_000]]);
    await feed.older();
    expect([offsetsOf(feed), gaps()]).toEqual([upTo(10_200, 9_950), []]);
  });

  it("includes the newest message when a page holds only a few large messages", async () => {
    const history = new History();
    history.pageMax = 7;
    history.publish(60);
    const feed = new MessageList(history.read, "");
    expect((await feed.poll()).hasOlder).toBe(true);
    expect(offsetsOf(feed)).toEqual([57, 58, 59]);
  });

  it("shows live messages only after paging forward to the end, if it was opened at the earliest message", async () => {
    const history = new History();
    history.publish(1_200);
    const feed = new MessageList(history.read, "earliest");
    await feed.poll();
    await feed.poll();
    expect(offsetsOf(feed)).toEqual(upTo(50));
    while (feed.state.hasNewer) await feed.newer();
    history.publish(1);
    await feed.poll();
    expect(offsetsOf(feed)).toEqual(upTo(1_201, 201));
    while (feed.state.hasOlder) await feed.older();
    expect([offsetsOf(feed), feed.state.hasNewer]).toEqual([upTo(1_000), true]);
    await feed.newer();
    expect(offsetsOf(feed)).toEqual(upTo(1_050, 50));
  });
});
