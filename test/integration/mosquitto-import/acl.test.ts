/** Tests the import of ACL files with deny lines: against a real mosquitto, and in repeated imports. */
import { rmSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { startTestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";
import { compareAclFiles } from "./acl-comparison.ts";
import { mosquittoOr, Site } from "./support.ts";

const ACL = "user ann\ntopic read home/#\ntopic deny home/safe/#\npattern write d/#\npattern deny d/key\n";

async function siteWithNode(acl: string, settings: Parameters<typeof startTestNode>[0] = {}) {
  const site = new Site({ "mosquitto.conf": "listener 1883\npassword_file @/passwd\nacl_file @/acl\n", acl });
  site.addUsers({ ann: "one", bob: "two" });
  const node = await startTestNode({ dataDir: site.path("data"), ...settings });
  onTestFinished(() => node.stop());
  const admin = async (line: string): Promise<string> =>
    (await jangada(line, { JANGADA_DATA_DIR: node.dataDir })).out;
  const may = async (...questions: string[]): Promise<boolean[]> => {
    const answers: boolean[] = [];
    for (const question of questions)
      answers.push((await admin(`access why ${question}`)).startsWith("allowed"));
    return answers;
  };
  return { site, admin, may };
}

it("imported ACL files with deny lines allow what mosquitto allows, except as reported", async ({ skip }) => {
  const tally = await compareAclFiles(mosquittoOr(skip), 1, 8);
  expect(tally.allowedByMosquitto).toBeGreaterThan(0);
  expect(tally.withAnyDifference).toBeLessThan(tally.files);
});

it("deny lines become deny rules that apply to the first user too, and a dry run or a repetition changes nothing", async ({
  skip,
}) => {
  mosquittoOr(skip);
  const { site, admin, may } = await siteWithNode(ACL);
  expect((await site.import(["--dry-run"])).out).toContain("would import 2 users, 2 grants and 3 deny rules");
  expect(await admin("deny ls")).toBe("");
  expect((await site.import()).all).not.toContain("acl:");
  expect(await may("ann read home/hall", "ann read home/safe/1", "bob write d/1", "bob write d/key")).toEqual(
    [true, false, true, false],
  );
  expect((await site.import()).out).toContain("nothing to change");
});

it("a repeated import adds new deny rules, and restores a removed one only with --replace or without its record", async ({
  skip,
}) => {
  mosquittoOr(skip);
  const { site, admin, may } = await siteWithNode(ACL);
  await site.import();
  await admin("deny rm @users write d/key");
  site.write("acl", `${ACL}topic deny home/attic\n`);
  expect((await site.import()).all).toMatch(
    /0 grants and 2 deny rules.*"deny @users write d\/key"; --replace/s,
  );
  expect(await may("bob write d/key", "ann read home/attic")).toEqual([true, false]);
  await site.import(["--replace"]);
  expect(await may("bob write d/key")).toEqual([false]);
  await admin("deny rm @users write d/key");
  rmSync(site.path("jangada.yaml.imported"));
  await site.import();
  expect(await may("bob write d/key")).toEqual([false]);
});

it("a topic line beats a pattern deny, and a later user gets the pattern from the next import", async ({
  skip,
}) => {
  mosquittoOr(skip);
  const { site, admin, may } = await siteWithNode(`${ACL}user bob\ntopic write #\n`);
  expect((await site.import()).notes).toMatch(
    /acl:4:\n.*by name.*line 5.*line 7 allows "bob"; run the import again/,
  );
  await admin("user add eve");
  expect(await may("bob write d/key", "ann write d/key", "ann write d/1", "eve write d/1")).toEqual([
    true,
    false,
    true,
    false,
  ]);
  await site.import();
  expect(await may("eve write d/1", "eve write d/key")).toEqual([true, false]);
});

it("a repeated import reports an earlier deny rule that wins over a new line, and an administrator with deny lines", async ({
  skip,
}) => {
  mosquittoOr(skip);
  const { site, admin } = await siteWithNode(ACL);
  await site.import();
  await admin("user join ann @admins");
  site.write("acl", `${ACL}user bob\ntopic write #\n`);
  const { notes } = await site.import();
  expect(notes).toMatch(/acl:3:\n.*"ann" is an administrator/);
  expect(notes).toMatch(/acl:7:\n.*deny rule for "@users" on write "d\/key".*jangada deny rm/);
});
