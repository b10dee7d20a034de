/** Tests `last`, `since` and `before` on history, and reading messages and retained messages by filter. */
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { expectProblem, jsonOf, type RecordAnswer } from "../../support/answers.ts";
import { callsTo } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { as, closedHost, grant, revoke } from "./access/closed-host.ts";

const NDJSON = { accept: "application/x-ndjson" };
const MINUTE_MS = 60_000;
let host: HttpHost;
/** The timestamp of the first message, `a0`. Five rounds of messages are published a minute apart, the last a minute ago. */
let firstMs: number;

const { get, publish } = callsTo(() => host.url);

/** Follows the `Link` header and returns the payloads of each page. */
async function pages(path: string, headers = {}): Promise<string[]> {
  const found: string[] = [];
  for (let url: URL | null = new URL(path, host.url); url !== null;) {
    const response: Response = await fetch(url, { headers });
    expect([response.status, response.headers.get("jangada-unknown-parameters")]).toEqual([200, null]);
    const link = /<(.*)>; rel="next"/.exec(response.headers.get("link") ?? "")?.[1];
    let records: readonly RecordAnswer[];
    if (headers === NDJSON)
      records = (await response.text())
        .split("\n")
        .slice(0, -1)
        .map((line) => JSON.parse(line));
    else {
      const { messages, next } = await jsonOf(response);
      expect(next === null).toBe(link === undefined);
      records = messages;
    }
    found.push(records.map(({ payload }) => payload).join(" "));
    url = link === undefined ? null : new URL(link, url);
  }
  return found;
}

beforeAll(async () => {
  host = await startHttpHost();
  firstMs = host.broker.timeMs;
  for (let i = 0; i < 5; i += 1) {
    await publish("p/a", `a${i}`);
    await publish("p/b", `b${i}`);
    await publish("other", "x");
    host.broker.timeMs += MINUTE_MS;
  }
});
afterAll(() => host.close());

describe.each(["/topics/p%2Fa/messages?", "/topic/messages?topic=p/a&", "/messages?topic=p/a&"])(
  "%s",
  (route) => {
    it.each([
      ["last=2", ["a3 a4"]],
      ["last=0", [""]],
      ["last=9", ["a0 a1 a2 a3 a4"]],
      ["last=3&limit=2", ["a2 a3", "a4"]],
      ["since=2m", ["a3 a4"]],
      ["since=2m59s", ["a3 a4"]],
      ["since=1s", [""]],
      ["since=0", ["a0 a1 a2 a3 a4"]],
      ["since=3m&limit=2", ["a2 a3", "a4"]],
      ["since=2m&last=4", ["a3 a4"]],
      ["since=4m&last=1", ["a4"]],
      ["before=2m", ["a0 a1 a2"]],
      ["before=2m&limit=2", ["a1 a2"]],
      ["before=now&limit=2", ["a3 a4"]],
      ["before=1h", [""]],
      ["before=0", [""]],
      ["before=2099-01-01T00:00:00Z&last=1", ["a4"]],
      ["before=1m&last=3&limit=2", ["a1 a2", "a3"]],
      ["since=4m&before=1m&limit=2", ["a1 a2", "a3"]],
      ["since=2m&before=2m", [""]],
    ])("%s gives %j", async (query, expected) => {
      expect(await pages(`${route}${query}`)).toEqual(expected);
      expect(await pages(`${route}${query}`, NDJSON)).toEqual(expected);
    });

    it("accepts an inclusive timestamp for since", async () => {
      const ms = firstMs + 3 * MINUTE_MS;
      const inLisbon = new Date(ms + 60 * MINUTE_MS).toISOString().replace("Z", "+01:00");
      for (const since of [ms, new Date(ms).toISOString(), inLisbon])
        expect(await pages(`${route}since=${since}`)).toEqual(["a3 a4"]);
      expect(await pages(`${route}since=${ms + 1}`)).toEqual(["a4"]);
    });

    it("continues with the next page when `after` is added to the first page's URL", async () => {
      const first = `${route}last=3&limit=1`;
      const { next } = await jsonOf(await get(first));
      expect((await jsonOf(await get(`${first}&after=${next}`))).messages).toMatchObject([{ payload: "a3" }]);
    });

    it.each([
      ["last=-1", "?last= is a whole number from 0 to 100000"],
      ["last=100001", "?last= is a whole number from 0 to 100000"],
      ["last=1&last=2", "?last= is given more than once"],
      ["since=10", "?since= needs a unit, such as 10s or 10m"],
      ["since=1700000000", "looks like seconds: multiply it by 1000"],
      ["since=yesterday", "?since= is a duration with a unit, such as 30s"],
      ["before=2030-01-31", "?before= is an event id, now, a duration"],
      ["before=10", "?before= needs a unit"],
      ["since=1m&before=2m", "?before= is earlier than ?since="],
      ["since=-5m", "?since= is a duration"],
      ["since=", "?since= is a duration"],
      ["since=2030-01-31T18:00:00", "a time with its zone"],
      ["since=2030-02-30T18:00:00Z", "a time with its zone"],
    ])("refuses %s", async (query, cause) => {
      const problem = await jsonOf(await get(`${route}${query}`));
      expect(problem).toMatchObject({
        status: 400,
        code: "invalid_request",
        detail: expect.stringContaining(cause),
      });
    });

    it("suggests `last` for the unknown parameter `tail`", async () => {
      expect((await get(`${route}tail=1`)).headers.get("jangada-unknown-parameters")).toBe(
        "tail; nearest=last",
      );
    });
  },
);

describe("?last=", () => {
  it("skips expired and trimmed messages, and returns one page", async () => {
    for (const body of ["trimmed", "k1", "k2"]) await publish("brief", body);
    host.broker.store.trim(host.broker.topics.get("brief")!.id, host.broker.head - 2);
    for (let i = 0; i < 3; i += 1) await publish("brief", "expired", "?expires=1");
    await publish("brief", "k3");
    host.broker.timeMs += 1_000;
    expect(await pages("/topics/brief/messages?last=2")).toEqual(["k2 k3"]);
    expect(await pages("/messages?topic=brief&last=4")).toEqual(["k1 k2 k3"]);
  });

  it("raises the default page size, up to 1,000 messages", async () => {
    await publish("long", "1\n".repeat(1_200), "", { "content-type": "application/x-ndjson" });
    const counts = async (last: number) =>
      (await pages(`/topics/long/messages?last=${last}`)).map((page) => page.split(" ").length);
    expect([await counts(150), await counts(1_100)]).toEqual([[150], [1_000, 100]]);
  });
});

describe("?before=", () => {
  /** Follows the `Link` header backwards and returns the offsets of each page. `meanwhile` runs between pages. */
  async function backwards(path: string, meanwhile = (): unknown => null): Promise<number[][]> {
    const response = await get(path);
    const page = await jsonOf(response);
    const link = /<([^>]*)>; rel="prev"/.exec(response.headers.get("link") ?? "")?.[1];
    expect(page).toMatchObject({ next: null, previous: link === undefined ? null : page.messages[0]?.id });
    await meanwhile();
    const older = link === undefined ? [] : await backwards(path.replace(/\?.*/, link), meanwhile);
    return [page.messages.map(({ offset }) => offset), ...older];
  }

  it.each([
    ["back/a", "/topic/messages?topic=back/a&limit=2"],
    ["back/b/c", "/messages?topic=back/b/+&last=2"],
  ])(
    "pages %s backwards through messages with equal timestamps, while more are published",
    async (topic, route) => {
      for (let i = 0; i < 6; i += 1) for (const name of [topic, "other"]) await publish(name, "x");
      const found = await backwards(`${route}&before=now`, () => publish(topic, "new"));
      expect(found.join(" ")).toBe("4,5 2,3 0,1");
    },
  );

  it("skips no message when a page reaches its byte limit", async () => {
    for (let i = 0; i < 5; i += 1) await publish("back/big", "x".repeat(1_000_000));
    expect((await backwards("/topic/messages?topic=back/big&before=now")).join(" ")).toBe("3,4 1,2 0");
  });

  it("combined with ?after= returns only the messages between the two ids, and reports no gap beyond them", async () => {
    const { broker } = host;
    const { head } = broker;
    for (const body of "1234") await publish("range", body);
    const between = (after: number, before: number): string =>
      `/messages?topic=range&after=${broker.eventId(head + after)}&before=${broker.eventId(head + before)}`;
    expect([await pages(`${between(1, 4)}&limit=1`), await pages(between(3, 2))]).toEqual([["2", "3"], [""]]);
    broker.store.trim(broker.topics.get("range")!.id, head + 4);
    expect(await jsonOf(await get(between(1, 3)))).toMatchObject({
      gap: { resumedAt: broker.eventId(head + 2) },
    });
    expect(await jsonOf(await get(between(1, 2)))).toEqual({ messages: [], next: null, previous: null });
  });
});

describe("messages read by filter", () => {
  it("are in stream order, without duplicates from overlapping filters", async () => {
    expect(await pages("/messages?topic=p/+&topic=p/%23&limit=4")).toEqual([
      "a0 b0 a1 b1",
      "a2 b2 a3 b3",
      "a4 b4",
    ]);
    expect(await pages("/messages?topic=p/a&topic=p/b&last=3")).toEqual(["b3 a4 b4"]);
    expect(await pages("/messages?topic=nowhere&topic=no/+&last=3")).toEqual([""]);
  });

  it("report a gap when messages after the cursor were trimmed", async () => {
    await publish("cut/a", "1");
    const after = host.broker.eventId(host.broker.head);
    await publish("cut/a", "2");
    host.broker.store.trim(host.broker.topics.get("cut/a")!.id, host.broker.head);
    const gap = { after, resumedAt: host.broker.eventId(host.broker.head) };
    expect(await jsonOf(await get(`/messages?topic=cut/+&after=${after}`))).toEqual({
      messages: [],
      next: null,
      gap,
    });
  });

  it("end at the Jangada-Position header, even if a message is published during the read", async () => {
    await publish("race", "before");
    const { store } = host.broker;
    const search = store.startOfHistory.bind(store);
    vi.spyOn(store, "startOfHistory").mockImplementationOnce(async (query) => {
      await publish("race", "meanwhile");
      return search(query);
    });
    const response = await get("/messages?topic=race&last=5");
    expect(await jsonOf(response)).toMatchObject({ messages: [{ payload: "before" }], next: null });
    expect(await pages(`/messages?topic=race&after=${response.headers.get("jangada-position")}`)).toEqual([
      "meanwhile",
    ]);
  });
});

describe("retained messages read by filter", () => {
  it("are sorted by topic and paged, without cleared and expired ones", async () => {
    for (const name of ["r/c/x", "r/a/x", "r/b/x", "r/b/y", "r", "r/gone/x", "rest"])
      await publish(name, name, "?retain=true");
    await publish("r/gone/x", "", "?retain=true");
    await publish("r/brief/x", "x", "?retain=true&expires=1");
    await publish("r/plain/x", "x");
    host.broker.timeMs += 1_000;
    expect(await pages("/retained?topic=r/+/x&limit=2")).toEqual(["r/a/x r/b/x", "r/c/x"]);
    expect(await pages("/retained?topic=r/%23&topic=r/b/+&limit=5", NDJSON)).toEqual([
      "r r/a/x r/b/x r/b/y r/c/x",
    ]);
    expect(await pages("/retained?topic=rest&topic=r/a/x&limit=1")).toEqual(["r/a/x", "rest"]);
    const response = await get("/retained?topic=nowhere");
    expect(response.headers.get("jangada-position")).toBe(host.broker.eventId(host.broker.head));
    expect(await jsonOf(response)).toEqual({ messages: [], next: null });
  });

  it("are split into pages at the byte limit", async () => {
    for (const name of "abc") await publish(`big/${name}`, name.repeat(600_000), "?retain=true");
    expect((await pages("/retained?topic=big/+")).map(({ length }) => length)).toEqual([1_200_001, 600_000]);
  });

  it("need only one page's worth of topic lookups for each page", async () => {
    await publish("fleet/0", "x", "?retain=true");
    const model = host.broker.publishes.at(-1)!;
    for (let i = 1; i < 3_000; i += 1) host.broker.performElsewhere("2", { ...model, topic: `fleet/${i}` });
    const looks = vi.spyOn(host.broker.machine, "retainedOf");
    expect((await pages("/retained?topic=fleet/+&limit=500")).map(({ length }) => length)).toEqual(
      Array(6).fill(999),
    );
    expect(looks.mock.calls.length).toBe(3_005);
    // This filter has to scan so many topics that the search takes several event loop turns.
    expect(await pages("/retained?topic=+/999")).toEqual(["x"]);
  });
});

it.each([
  ["/messages", "invalid_request"],
  ["/retained", "invalid_request"],
  ["/messages?topic=a/%23/b", "invalid_filter"],
  ["/retained?topic=", "invalid_filter"],
  ["/messages?topic=$share/g/a", "invalid_topic"],
  ["/messages?topic=a&after=nonsense", "invalid_cursor"],
  ["/messages?topic=a&before=1-0-else", "invalid_cursor"],
  ["/retained?topic=a&cursor=!", "invalid_request"],
  ["/retained?topic=a&limit=1001", "invalid_request"],
])("%s is 400 %s", async (path, code) => {
  await expectProblem(await get(path), 400, code);
});

describe.each([
  ["/messages?last=2&topic=", "matching"],
  ["/retained?limit=2&topic=", "retainedPage"],
] as const)("%s for a user with limited permissions", (route, method) => {
  async function closed() {
    const host = await closedHost([grant("ann", "read", "s/a"), grant("ann", "read", "s/b")]);
    for (const name of "abcd") await host.admin(`POST /topic/messages?topic=s/${name}&retain=true`, name);
    const read = async (filter: string) => {
      const { outcome, json } = await host.ask(`GET ${route}${filter}`, as("ann"));
      return outcome === 200 ? [json.messages.map(({ topic }: RecordAnswer) => topic), json.next] : outcome;
    };
    const revokeDuringRead = (...filters: string[]): void => {
      const original = host.broker.messages[method].bind(host.broker.messages) as (
        ...parts: unknown[]
      ) => never;
      vi.spyOn(host.broker.messages, method).mockImplementationOnce((...parts: unknown[]) => {
        host.change(...filters.map((filter) => revoke("ann", "read", filter)));
        return original(...parts);
      });
    };
    return { host, read, revokeDuringRead };
  }

  it("counts and returns only the topics that the user may read", async () => {
    const { host, read } = await closed();
    expect(await read("%23")).toEqual([["s/a", "s/b"], null]);
    expect([await read("s/c"), await read("s/a&topic=t/+")]).toEqual(["not_authorized", "not_authorized"]);
    expect(await host.outcome(`GET ${route}s/a`)).toBe("login_required");
  });

  it("omits a topic whose permission is revoked during the read", async () => {
    const { read, revokeDuringRead } = await closed();
    revokeDuringRead("s/b");
    expect(await read("s/+")).toEqual([["s/a"], null]);
    revokeDuringRead("s/a");
    expect(await read("s/+")).toBe("not_authorized");
  });
});
