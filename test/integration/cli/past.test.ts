/** Tests the commands `history`, `series` and `retention` against a real node. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { read } from "../clients/reading.ts";
import { jangada, run } from "./in-process.ts";

let broker: TestNode;
let client: Jangada;
beforeAll(async () => {
  broker = await startTestNode();
  client = new Jangada(broker.url);
});
afterAll(() => broker.close());

const said = (line: string) => jangada(line, { JANGADA_URL: broker.url });
const out = async (line: string) => (await said(line)).out;

it("history --before returns the messages before an id, across several pages", async () => {
  const numbers = Array.from({ length: 1_200 }, (_, at) => String(at));
  const { lastId } = await client.publishBatch("h/1", [...numbers, "late"]);
  expect(await out(`history h/1 --before ${lastId}`)).toBe(`${numbers.join("\n")}\n`);
  expect(await out(`history h/+ --before ${lastId} --last 2 --format %t:%p`)).toBe("h/1:1198\nh/1:1199\n");
  expect(JSON.parse(await out("history h/1 --last 1 --json"))).toMatchObject({ id: lastId, payload: "late" });
  expect(await read(client.history("h/1", { before: lastId, last: 700 }))).toHaveLength(700);
  expect(await read(client.history("h/1", { before: new Date("2020-01-01") }))).toEqual([]);
});

it("series prints a table, CSV or JSON, and reports skipped messages", async () => {
  await client.publishBatch("s/1", [{ t: 0.1 }, { t: 0.2 }, "boot"]);
  const { out: table, notes } = await said("series s/1 --field t --step 1h --since 1d");
  expect(table).toMatch(/^ +time +count +min +max +mean +last\n\S+:00:00.000Z +2 +0.1 +0.2 +0.15 +0.2\n/);
  expect(notes).toContain("skipped 1 message");
  const csv = await fetch(`${broker.url}/topic/series?topic=s/1&field=t&format=csv`);
  expect(await out("series s/1 --field t --csv")).toBe(await csv.text());
  expect(JSON.parse(await out("series s/1 --field t --json"))).toEqual(
    await client.series("s/1", { field: "t" }),
  );
  expect((await said("series s/1 --before 1h")).notes).toContain("no messages in this range");
});

it("series uses the timestamps of published records, and accepts several topics", async () => {
  const hours = Array.from({ length: 24 }, (_, hour) => Date.parse("2026-01-10T00:00Z") + hour * 3_600_000);
  const input = hours.map(
    (timestamp, hour) => `${JSON.stringify({ timestamp, payload: `${100 + hour}` })}\n`,
  );
  for (const topic of ["m/1", "m/2"])
    await run(["pub", topic, "--records", "--url", broker.url], { input: input.join("") });
  expect((await client.series("m/1", { step: "1h" })).points.map(({ time }) => time)).toEqual(hours);
  const csv = await out("series m/+ --kind counter --step 1d --zone Asia/Tokyo --csv");
  expect(csv).toContain("\nm/2,(value),2026-01-11T00:00:00.000+09:00,9,115,123,119,123,8,false\n");
  const url = `${broker.url}/series?topic=m/+&kind=counter&step=1d&zone=Asia/Tokyo&format=csv`;
  expect(csv).toBe(await (await fetch(url)).text());
  expect((await said("series m/1 m/3 --where '> 500'")).notes).toMatch(
    /m\/1 .*conditions.*\n.*m\/3 .*does not exist/,
  );
});

it("series --csv reports a counter's resets and glitches on standard error", async () => {
  await client.publishBatch("c/1", ["500", "501", "0", "502", "1", "2"]);
  const { out: csv, notes } = await said("series c/1 --kind counter --step 1y --csv");
  expect(csv).toMatch(/^time,.*,increase,estimated\n.*,4,false\n$/);
  expect(notes).toMatch(/not counted \(1\).*\n.*resets: from 502 to 1 at .*\n.*glitches: from 501 to 0 at /);
});

it("series --meter and --max-increase correct a counter's total, and the warnings name these flags", async () => {
  await client.publishBatch("c/3", ["700", "701", "680", "681", "682", "3000", "3001"]);
  const command = "series c/3 --kind counter --step 1y --csv";
  expect((await said(command)).notes).toMatch(/set --meter rising .*\n.*set --max-increase to/);
  const corrected = await said(`${command} --meter rising --max-increase 2.5`);
  expect(corrected.out).toMatch(/,4,false\n$/);
  expect(corrected.notes).toContain("more than --max-increase 2.5 are not counted (1)");
});

it("series --closed end counts a meter reading taken at the start of 1 April toward March", async () => {
  await client.publishBatch("c/2", ['{"at":"2026-03-01","kWh":100}', '{"at":"2026-04-01","kWh":130}']);
  const csv = await out(
    "series c/2 --field kWh --time at --kind counter --step 1mo --zone UTC --closed end --csv",
  );
  expect(csv).toMatch(/\n2026-03-01T.*,30,false\n/);
});

it("retention set --dry-run previews what a rule would remove, and topics show names the rule in force", async () => {
  await client.publishBatch("r/1", ["1", "2", "3"]);
  expect(await out("retention set r/+ --last 1 --dry-run")).toContain(
    "would remove 2 messages (2 bytes) of 1 topic",
  );
  expect(await out("retention ls --json")).toBe("");
  await out("retention set 'r/#' --age forever --bytes 5MiB --when-full refuse");
  expect(await out("retention set 'r/#' --age 30d --bytes 5MiB")).toContain(
    "in place of 'r/#' --age forever --bytes 5MiB --when-full refuse\n",
  );
  expect(await out("retention ls")).toMatch(/30d +- +5MiB +drop .* 1 +3 .* r\/#\n/);
  expect(await out("retention why r/1")).toBe(
    "rule: 'r/#' --age 30d --bytes 5MiB\nage: 30d, from the rule\ndisk: shares the rule's budget of 5MiB\n",
  );
  expect(await out("topics show r/1")).toContain("retentionInForce.age: 30d, from the rule\n");
  expect(await out("completion zsh -- 'jangada retention rm '")).toBe("r/#\n");
  expect(JSON.parse(await out("retention rm 'r/#' --json"))).toMatchObject({ previous: { age: "30d" } });
  await expect(out("retention set r/1")).rejects.toThrow("needs --age, --bytes or --last");
});
