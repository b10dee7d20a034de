/** Tests GET /tree, which gives the dashboard its topic tree: rows, latest values, search and permissions. */
import { expect, it } from "vitest";
import { until } from "../../support/until.ts";
import { as, closedHost, grant, type Headers, openHost, revoke } from "./access/closed-host.ts";

type Host = Awaited<ReturnType<typeof openHost>>;

async function publish(
  host: Host,
  topic: string,
  payload: string | Buffer = "x",
  options = "",
  login: Headers = {},
): Promise<void> {
  const headers = { "content-type": "application/octet-stream", ...login };
  expect(
    await host.outcome(`POST /topic/messages?topic=${encodeURIComponent(topic)}${options}`, headers, payload),
  ).toBe(201);
}

async function hostWith(...topics: string[]): Promise<Host> {
  const host = await openHost();
  for (const topic of topics) await publish(host, topic);
  return host;
}

const tree = async (host: Host, query = "", login: Headers = {}) =>
  (await host.ask(`GET /tree?${query}`, login)).json;

/** Returns each row as its indented label, with the topic count if it is a branch. */
async function lines(host: Host, query = "", login: Headers = {}): Promise<string[]> {
  const rows: { depth: number; label: string; topics: number }[] = (await tree(host, query, login)).rows;
  return rows.map(
    ({ depth, label, topics }) => `${"  ".repeat(depth)}${label}${topics > 0 ? ` (${topics})` : ""}`,
  );
}

it("the topic tree lists a branch in pages with topic counts, and merges levels that have only one child", async () => {
  const host = await hostWith(
    "home/hall/lamp",
    "home/hall/lamp/set",
    "home/bath/fan",
    "home/bath/light",
    "shed/door/state",
  );
  expect(await lines(host)).toEqual(["home (4)", "shed/door/state"]);
  expect(await lines(host, "branch=home")).toEqual(["bath (2)", "hall/lamp (1)"]);
  expect(await tree(host, "branch=home&offset=1&limit=1")).toMatchObject({
    rows: [
      { name: "home/hall/lamp", index: 1, siblings: 2, isTopic: true, published: 2, value: { text: "x" } },
    ],
    offset: 1,
    total: 2,
    topics: 4,
  });
  expect(await tree(host, "branch=nowhere")).toMatchObject({ rows: [], total: 0, topics: 0 });
  expect(await tree(host, "offset=9")).toMatchObject({ rows: [], total: 2 });
  await publish(host, "home/bath/fan");
  expect((await tree(host)).rows).toMatchObject([
    { published: 5, isTopic: false, value: null },
    { published: 1 },
  ]);
  await host.ask("DELETE /topic?topic=home/bath/fan");
  expect(await lines(host, "open=home")).toEqual([
    "home (3)",
    "  bath/light",
    "  hall/lamp (1)",
    "shed/door/state",
  ]);
});

it("the topic tree keeps device discovery topics collapsed, so that other topics can be expanded", async () => {
  const eight = (name: string): string[] =>
    Array.from({ length: 8 }, (_, at) => name.replace("N", String(at)));
  const discovery = [
    "ha/light/N/config",
    "homeassistant/sensor/N/config",
    "homeassistant/sensor/N/state",
    "tasmota/discovery/N/sensors",
  ];
  const host = await hostWith(...discovery.flatMap(eight), "z/config", "z/lamp");
  expect(await lines(host, "unfold=16")).toEqual([
    "ha/light (8)",
    "homeassistant/sensor (16)",
    "tasmota/discovery (8)",
    "z (2)",
    "  config",
    "  lamp",
  ]);
  expect(await lines(host, "unfold=16&open=ha/light")).toContain("  7/config");
});

it.each(["", "&retain=true"])(
  "the topic tree previews a JSON payload with its changing fields first, in a stable order (%s)",
  async (options) => {
    const host = await openHost();
    const send = (co2: number, voc: number): Promise<void> =>
      publish(host, "air", JSON.stringify({ battery: 97, note: "😀".repeat(200), z: { co2, voc } }), options);
    const fields = async (): Promise<unknown[]> =>
      (await tree(host)).rows[0].value.fields?.map(Object.values);
    const [note, battery] = [
      ["note", `"${"😀".repeat(39)}…`, false],
      ["battery", "97", false],
    ];
    for (const co2 of [400, 410, 410]) await send(co2, 1);
    expect(await fields()).toEqual([["z.co2", "410", true], note, ["z.voc", "1", false], battery]);
    await send(410, 2);
    expect(await fields()).toEqual([["z.co2", "410", true], ["z.voc", "2", true], note, battery]);
    for (const other of [
      '{"a":',
      "{}",
      "[1]",
      `{"a":"${"x".repeat(5_000)}"}`,
      `{"${"k".repeat(2_000)}":[${"1,".repeat(900)}1]}`,
    ]) {
      await publish(host, "air", other, options);
      expect(await fields()).toBeUndefined();
    }
  },
);

it("the topic tree previews an image payload with its format", async () => {
  const host = await openHost();
  await publish(host, "camera", Buffer.from("ffd8ffe0", "hex"));
  expect((await tree(host)).rows[0].value).toMatchObject({ image: "jpeg", hex: "ffd8ffe0" });
});

it("the topic tree gives an empty topic level its own row", async () => {
  const host = await hostWith("/a", "/b", "a", "a/", "a//b");
  expect(await lines(host, "unfold=10")).toEqual([" (2)", "  a", "  b", "a (2)", "   (1)", "    b"]);
  expect(await lines(host, "branch=")).toEqual(["a", "b"]);
  expect(await lines(host, "open=")).toEqual([" (2)", "  a", "  b", "a (2)"]);
});

it("in the topic tree, `unfold` expands small non-system branches, and `around` returns the page with a given topic", async () => {
  const many = Array.from({ length: 9 }, (_, n) => `fleet/${n}`);
  const host = await hostWith(
    "$SYS/broker/connection/a/state",
    "$SYS/broker/connection/b/state",
    "home/a",
    "home/b",
    ...many,
  );
  expect(await lines(host, "unfold=5")).toEqual([
    "$SYS/broker/connection (2)",
    "fleet (9)",
    "home (2)",
    "  a",
    "  b",
  ]);
  expect(await lines(host, "unfold=5&closed=home")).toHaveLength(3);
  expect(await lines(host, "open=fleet&around=fleet/6&limit=3")).toEqual(["  5", "  6", "  7"]);
});

it("the topic tree previews text, binary, empty and large payloads", async () => {
  const host = await openHost();
  await publish(host, "a", `x${"é".repeat(400_000)}`);
  await publish(host, "b", Buffer.alloc(100, 0xff));
  await publish(host, "c", Buffer.from([0, 1]));
  await publish(host, "d", "");
  await host.ask("POST /topics", {}, { name: "e" });
  const about = { id: expect.any(String), timestamp: host.broker.timeMs };
  expect((await tree(host)).rows.map(({ value }: { value: unknown }) => value)).toEqual([
    { ...about, bytes: 800_001, text: `x${"é".repeat(79)}`, truncated: true },
    { ...about, bytes: 100, hex: "ff".repeat(16), truncated: true },
    { ...about, bytes: 2, hex: "0001", truncated: false },
    { ...about, bytes: 0, text: "", truncated: false },
    null,
  ]);
});

it("the topic tree shows a topic's newest message, or its retained message once the newest is removed or expired", async () => {
  const host = await openHost();
  const first = async () => (await tree(host)).rows[0];
  await publish(host, "lamp", "on", "&retain=true");
  await publish(host, "lamp", "blink", "&expires=5");
  expect(await first()).toMatchObject({ retained: true, value: { text: "blink" } });
  const { reads } = host.broker.store;
  await first();
  expect(host.broker.store.reads, "a value is read once").toBe(reads);
  await host.broker.advance(6_000);
  expect(await first()).toMatchObject({ retained: true, value: { text: "on" } });
  await publish(host, "lamp", "dim");
  host.broker.store.trim(host.broker.topics.get("lamp")!.id, host.broker.head);
  expect(await first()).toMatchObject({ retained: true, value: { text: "on" } });
  await publish(host, "lamp", "", "&retain=true");
  expect(await first()).toMatchObject({ retained: false, value: { bytes: 0 } });
});

it("the topic tree can be searched by part of a name, ignoring case, or by a topic filter", async () => {
  const host = await hostWith("home/Hall/lamp", "home/hall/door", "shed/lamp", "a.*b");
  expect(await lines(host, "search=AMP")).toEqual(["home/Hall/lamp", "shed/lamp"]);
  expect(await lines(host, "search=lamp+hall")).toEqual(["home/Hall/lamp"]);
  expect(await lines(host, "search=%2B/lamp")).toEqual(["shed/lamp"]);
  expect(await lines(host, "search=.*")).toEqual(["a.*b"]);
  expect(await tree(host, "search=l&branch=home&offset=1")).toMatchObject({
    rows: [{ name: "home/hall/door" }],
    total: 2,
  });
});

it("the topic tree shows a user nothing about topics that the user may not read", async () => {
  const host = await closedHost([grant("ann", "read", "home/+/lamp"), grant("ann", "write", "#")]);
  for (const topic of ["home/a/lamp", "home/b/lamp"]) await publish(host, topic, "on", "", as("root"));
  const queries = [
    "",
    "unfold=99",
    "branch=home",
    "branch=vault",
    "search=a",
    "search=%23",
    "open=home/a&around=vault&limit=1",
  ];
  const seen = (): Promise<unknown[]> => Promise.all(queries.map((query) => tree(host, query, as("ann"))));
  const before = await seen();
  for (const topic of ["home", "home/a", "home/a/alarm", "home/a/lamp/key", "home/c/safe", "vault/gold"])
    await publish(host, topic, "secret", "&retain=true", as("root"));
  expect(await tree(host, "search=a", as("root"))).toMatchObject({ topics: 7 });
  expect(await seen()).toEqual(before);
  expect(await lines(host, "unfold=99", as("ann"))).toEqual(["home (2)", "  a/lamp", "  b/lamp"]);
  expect(await tree(host, "", as("bob"))).toMatchObject({ rows: [], topics: 0 });
  expect(await host.outcome("GET /tree")).toBe("login_required");
});

it("the topic tree omits a topic if the user loses the permission while its value is being read", async () => {
  const host = await closedHost([grant("ann", "read", "a")]);
  await publish(host, "a", "x", "", as("root"));
  host.broker.store.recentAbove = Number.POSITIVE_INFINITY;
  const answer = tree(host, "", as("ann"));
  await until(() => host.broker.store.lateReads === 1);
  host.change(revoke("ann", "read", "a"));
  await host.broker.store.land();
  expect(await answer).toMatchObject({ rows: [], topics: 0 });
});
