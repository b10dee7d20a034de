/** Tests the routes for retention rules, on a real node and through its edge. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { edgeOf, started } from "../edges/stage.ts";

it("retention rules can be set, explained and removed, and a dry run changes nothing", async () => {
  const member = await started();
  const client = new Jangada((await edgeOf([member])).url);
  const { retention, topics } = client;
  await client.publishBatch("dev/1/position", ["1", "2", "3"]);
  const rule = { filter: "dev/+/position", age: null, ageMs: null, bytes: null, last: 1, whenFull: "drop" };
  const change = { rule, previous: null, topics: 1, removes: { topics: 1, messages: 2, bytes: 2 } };
  expect(await retention.set(rule.filter, { last: 1 }, { dryRun: true })).toMatchObject({
    ...change,
    dryRun: true,
  });
  expect(await retention.list()).toMatchObject({ rules: [], defaults: { ageMs: null, automatic: true } });
  expect(await retention.set(rule.filter, { last: 1 })).toMatchObject({ ...change, dryRun: false });
  await expect
    .poll(() => topics.get("dev/1/position"))
    .toMatchObject({ messages: 1, retentionInForce: { last: 1, rule } });

  await retention.set("dev/#", { age: "forever", bytes: "5MiB", whenFull: "refuse" });
  const wide = { filter: "dev/#", age: "forever", ageMs: null, bytes: 5 * 2 ** 20, whenFull: "refuse" };
  await retention.delete(rule.filter, { dryRun: true });
  expect((await retention.list()).rules).toMatchObject([wide, { ...rule, topics: 1, messages: 1 }]);
  expect(await retention.why("dev/new/position")).toMatchObject({
    ageFrom: "rule",
    rule,
    overridden: [wide],
  });
  expect(await retention.delete(rule.filter)).toMatchObject({ rule: null, previous: rule });
  await expect(retention.delete(rule.filter)).rejects.toMatchObject({ status: 404, code: "rule_not_found" });

  const audit = member.lines.map((line) => JSON.stringify(line)).filter((line) => line.includes('"audit"'));
  expect(audit).toHaveLength(6);
  expect(audit[0]).toContain("dry run: set retention");
  expect(audit[1]).toMatch(/PUT \/retention.*"done".*"set retention .*dev\/\+\/position.*removes /);
});

it("an invalid retention rule gets a 400 that names the cause", async () => {
  const { url } = await started();
  const put = async (query: string, body: object) =>
    (await fetch(`${url}/retention?${query}`, { method: "PUT", body: JSON.stringify(body) })).json();
  for (const [query, body, cause] of [
    ["", { age: "1d" }, "?filter= is missing"],
    ["filter=#", { age: "1d" }, "%23"],
    ["filter=a/%23/b", { age: "1d" }, "filter"],
    ["filter=a&dry_run=true", { age: "1d" }, "?dry_run= is unknown"],
    ["filter=a&dryRun=2", { age: "1d" }, "?dryRun= is either true or false"],
    ["filter=a", { age: "1d", dryRun: true }, "dryRun"],
    ["filter=a", { age: 30 }, "age: expected a duration with a unit"],
    ["filter=a", { age: "30" }, "age: expected a duration with a unit"],
    ["filter=a", { age: "6M" }, "write 180d if you mean 6 months"],
    ["filter=a", { age: "1d", ageMs: 1 }, "age and ageMs differ"],
    ["filter=a", { age: "0s" }, "0"],
    ["filter=a", { bytes: "much" }, "bytes: expected a size"],
    ["filter=a", { bytes: -1 }, "bytes: expected a size"],
    ["filter=a", { last: 1.5 }, "last: "],
    ["filter=a", { age: "1d", whenFull: "refuse" }, "bytes"],
    ["filter=a", {}, "age"],
  ] as const)
    expect(await put(query, body)).toMatchObject({ status: 400, detail: expect.stringContaining(cause) });
  expect((await new Jangada(url).retention.list()).rules).toEqual([]);
  expect(await put("filter=logs/#", { age: "1h" })).toMatchObject({
    warnings: expect.arrayContaining([expect.stringContaining("%23")]),
  });
});
