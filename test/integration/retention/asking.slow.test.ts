/** Tests that the CLI asks for confirmation, or refuses, when a retention change would remove messages. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { emptyFolder, inTerminal, needs } from "../cli/pseudo-terminal.ts";
import { PROGRAM, run } from "../cli/support.ts";
import { payloadsOf, publishTo, putRule, ruleRows } from "./support.ts";

async function nodeWithTen(): Promise<string> {
  const node = await autoClose(startTestNode());
  await putRule(node.url, "heat", { age: "30d" });
  for (let reading = 0; reading < 10; reading += 1) await publishTo(node.url, "heat", `${reading}`);
  return node.url;
}

it("`retention set` refuses a small --bytes without a unit", async () => {
  const url = await nodeWithTen();
  const set = (...flags: string[]) => run(["retention", "set", "heat", ...flags, "--url", url]);
  expect(await set("--bytes", "20")).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/--bytes.*20GiB/),
  });
  expect((await ruleRows(url))["heat"]?.bytes).toBeNull();
  expect(String((await set("--bytes", "20B", "--dry-run")).stdout)).toContain("--bytes 20B");
  expect(await set("--bytes", "1000000", "--last", "1", "--yes")).toMatchObject({ code: 0 });
  await expect.poll(() => payloadsOf(url, "heat")).toEqual(["9"]);
});

it("in a terminal, `retention set` asks for confirmation if any message would be removed", async (context) => {
  needs(context, "script");
  const url = await nodeWithTen();
  const set = (...flags: string[]) =>
    inTerminal(
      [process.execPath, PROGRAM, "retention", "set", "heat", ...flags, "--url", url],
      emptyFolder(),
    );
  for (const [answer, code, last] of [
    ["\n", 1, null],
    ["\u0004", 1, null],
    ["y\n", 0, 4],
  ] as const) {
    const terminal = set("--last", "4");
    expect(await terminal.shows("[y/N]")).toContain("removes 6 messages");
    terminal.type(answer);
    expect([await terminal.exitCode, (await ruleRows(url))["heat"]?.last]).toEqual([code, last]);
  }
  await expect.poll(() => payloadsOf(url, "heat")).toHaveLength(4);
  expect(await set("--last", "4").exitCode).toBe(0);
  expect(await set("--last", "3").shows("[y/N]")).toContain("removes 1 message ");
  expect(await set("--last", "1", "--yes").exitCode).toBe(0);
});

it("/retention/preview counts what a topic's own retention would remove, and changes nothing", async () => {
  const url = await nodeWithTen();
  const removedBy = async (query: string) =>
    ((await (await fetch(`${url}/retention/preview?topic=heat${query}`)).json()) as { removes: object })
      .removes;
  await expect.poll(() => removedBy("&ageMs=1")).toEqual({ topics: 1, messages: 10, bytes: 10 });
  expect(await removedBy("")).toMatchObject({ messages: 0 });
  expect(await payloadsOf(url, "heat")).toHaveLength(10);
});
