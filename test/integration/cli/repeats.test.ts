/** Tests that a command succeeds if its result already holds, and fails if it has done only a part. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api, receiptsOf } from "../consumers/api.ts";
import { jangada, run } from "./in-process.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const env = () => ({ JANGADA_DATA_DIR: node.dataDir });
const say = (line: string) => jangada(line, env());

function csv(name: string, ...rows: string[]): string {
  const file = join(node.dataDir, name);
  writeFileSync(file, ["time,power", ...rows].join("\n"));
  return file;
}

it.each([
  ["topics delete gone", "there is no topic gone", ["topics create gone"]],
  ["share rm '$share/gone/a'", "there is no group '$share/gone/a'", ["share add '$share/gone/a'"]],
  ["consumer rm gone", "there is no consumer gone", ["consumer add gone a"]],
  ["retention rm gone", "no retention rule has exactly the filter gone", ["retention set gone --age 1d"]],
  ["alarm rm gone", "there is no alarm rule gone", ["alarm set gone a --silent 1h"]],
  [
    "alarm forget quiet seen",
    "quiet does not watch seen",
    ["pub seen 1", "alarm set quiet seen --silent 1h"],
  ],
  ["delayed rm lamp off", "no message off waits for lamp", ["pub lamp 0 --delay 1h --key off"]],
  ["revoke ana read a", '"ana" has no such grant', ["grant ana read a"]],
  ["schema rm gone", "no schema has exactly the filter gone", []],
  ["sessions rm gone", "there is no session gone", []],
  ["issuer rm gone", "there is no issuer gone", []],
  ["import rm gone", "gone has no imported readings", []],
])("repeating %s succeeds, and says that nothing was there", async (line, why, before) => {
  for (const step of before) await say(step);
  if (before.length > 0) expect((await say(line)).notes).not.toContain("nothing was changed");
  expect(await say(line)).toEqual({ out: "", notes: expect.stringContaining(`nothing was changed: ${why}`) });
  expect(JSON.parse((await say(`${line} --json`)).out)).toEqual({ unchanged: expect.stringContaining(why) });
});

it("a command still fails if its result does not hold, or what it acts on is missing", async () => {
  await say("grant ben read b/#");
  for (const [line, code] of Object.entries({
    "revoke ben read b/1": "grant_not_found",
    "alarm forget missing seen": "alarm_not_found",
    "consumer pause missing": "consumer_not_found",
    "consumer discard missing --all": "consumer_not_found",
    "cluster remove 7": "member_unknown",
  }))
    await expect(say(line), line).rejects.toMatchObject({ code });
});

it("a redrive of several jobs goes on after one that it cannot find, and a discard can be repeated", async () => {
  const api = new Api(node.url);
  await api.add("post");
  const [a = "", b = ""] = await api.publish("post/x", "a", "b");
  await api.ack("post", { dead: receiptsOf(await api.pull("post")) });
  await api.shows("post", { dead: 2 });
  await say(`consumer discard post ${a}`);
  expect((await say(`consumer discard post ${a}`)).notes).toContain("nothing was changed");
  const { code, stdout, stderr } = await run(["consumer", "redrive", "post", a, b], { env: env() });
  expect([code, String(stdout)]).toEqual([1, `offered ${b} again\n`]);
  expect(stderr).toContain("could not redrive 1 of 2 jobs");
});

it("an import can be repeated, but fails if an earlier import keeps it from storing a value", async () => {
  const importing = (file: string) => run(["import", "csv", file, "--topic", "meter"], { env: env() });
  const first = csv("first.csv", "2020-01-01T00:00:00Z,1");
  expect([(await importing(first)).code, (await importing(first)).code]).toEqual([0, 0]);
  const { code, stderr } = await importing(
    csv("next.csv", "2020-01-01T00:00:00Z,5", "2020-01-02T00:00:00Z,2"),
  );
  expect([code, stderr]).toEqual([1, expect.stringContaining("did not import 1 value: an earlier import")]);
  expect((await say("import export meter")).out).toMatch(/"power":1\b.*\n.*"power":2\b/);
});

it("repeating topics create succeeds only with the same retention, and a repeated delete still erases", async () => {
  await say("topics create twice --retention-age 1h");
  expect((await say("topics create twice --retention-age 1h")).notes).toContain("nothing was changed");
  await expect(say("topics create twice")).rejects.toMatchObject({ code: "topic_exists" });
  await say("topics delete twice");
  expect((await say("topics delete twice --erase")).out).toContain("all members have erased");
});

// This test comes last, because the first user turns on authentication.
it("repeating user add or user leave succeeds, unless the user would differ", async () => {
  await say("user add root");
  await say("user add dev --no-password --groups @a");
  for (const line of ["user add dev --no-password --groups @a", "user leave dev @b"])
    expect((await say(line)).notes, line).toContain("nothing was changed");
  for (const line of ["user add root", "user add root --no-password", "user add dev --no-password"])
    await expect(say(line), line).rejects.toMatchObject({ code: "user_exists" });
});
