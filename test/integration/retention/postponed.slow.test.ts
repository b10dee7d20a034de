/** Tests that a node waits before it applies stricter retention, so that starting once with wrong settings does not remove the history. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode } from "../../support/test-node.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { outcomeOf, run, saying, start } from "../cli/support.ts";
import { overviewAt, payloadsOf, publishTo } from "./support.ts";

const DAY_MS = 86_400_000;
const DAYS_AGO = [9, 6, 3, 0];
const ONE_DAY = "retention-age: 1d\n";

const said = async (url: string, ...words: string[]): Promise<string> =>
  String((await run([...words, "--url", url])).stdout);

const postponedAt = async (url: string): Promise<(string | null)[]> =>
  (await overviewAt(url)).problems.filter(({ kind }) => kind === "removal_postponed").map(({ node }) => node);

/** Creates a data directory with readings from the last nine days, and a settings file for it. */
async function home() {
  const folder = emptyFolder();
  const [dataDir, file] = [join(folder, "data"), join(folder, "settings.yaml")];
  const now = Date.now;
  for (const days of DAYS_AGO) {
    const clock = vi.spyOn(Date, "now").mockImplementation(() => now() - days * DAY_MS);
    const node = await startTestNode({ dataDir, retentionAgeMs: 30 * DAY_MS });
    await publishTo(node.url, "heat", `${days}`);
    await node.stop();
    clock.mockRestore();
  }
  /** Runs `work` against a node with these settings, and resolves with the node's log. */
  async function runWith(
    settings: string,
    work: (url: string) => Promise<void>,
    data = dataDir,
  ): Promise<string> {
    writeFileSync(file, settings);
    const child = start(["serve", "--mqtt-port=0", "--http-port=0", "--data-dir", data, "--config", file]);
    onTestFinished(() => void child.kill("SIGKILL"));
    const log = await saying(child.stdout, '"ready"');
    await work(`http://${/"http":"([^"]+)"/.exec(log)?.[1]}`);
    child.kill("SIGKILL");
    await outcomeOf(child);
    return log;
  }
  return { folder, dataDir, runWith };
}

it.each(["this", "an older"])(
  "starting with a shorter age limit logs a warning, and keeps the history written by %s release",
  async (release) => {
    const { dataDir, runWith } = await home();
    if (release === "an older") rmSync(join(dataDir, "groups/0/retention.json"), { force: true });
    for (let starts = 0; starts < 2; starts += 1) {
      const log = await runWith(ONE_DAY, async (url) => {
        expect(await payloadsOf(url, "heat")).toEqual(DAYS_AGO.map(String));
        expect(await postponedAt(url)).toEqual(["1"]);
        expect(await said(url, "doctor")).toMatch(/^bad .*jangada retention apply/m);
        expect(await said(url, "retention", "apply", "--dry-run")).toMatch(
          /3 messages.*--retention-age is 1 d/,
        );
      });
      expect(log).toMatch(/will remove 3 messages.*jangada retention apply/);
    }
    await runWith("retention-age: 30d\n", async (url) => {
      expect(await payloadsOf(url, "heat")).toEqual(DAYS_AGO.map(String));
      expect(await postponedAt(url)).toEqual([]);
    });
  },
);

it("a restore with a shorter age limit, or without the settings file, keeps the history", async () => {
  const { folder, runWith } = await home();
  const [backup, restored] = [join(folder, "backup"), join(folder, "restored")];
  await runWith("retention-age: 30d\n", async (url) => void (await said(url, "backup", backup)));
  expect(await run(["restore", backup, "--data-dir", restored])).toMatchObject({ code: 0 });
  for (const [settings, postponed] of [
    [ONE_DAY, ["1"]],
    ["", []],
  ] as const) {
    const check = async (url: string): Promise<void> => {
      expect(await payloadsOf(url, "heat")).toEqual(DAYS_AGO.map(String));
      expect(await postponedAt(url)).toEqual(postponed);
    };
    await runWith(settings, check, restored);
  }
});

it("`retention apply` makes all members enforce stricter settings at once, and deleting a topic never has to wait", async () => {
  const folder = emptyFolder();
  const file = join(folder, "settings.yaml");
  writeFileSync(file, "retention-age: 30d\n");
  const testbed = new LoopbackTestbed(folder);
  const cluster = await autoClose(Cluster.start({ size: 3, testbed, flags: ["--config", file] }));
  const urls = cluster.nodes.map(({ http }) => `http://${http.host}:${http.port}`);
  const [url = ""] = urls;
  for (const topic of ["heat", "other"]) await publishTo(url, topic, "21");
  const dueAt = Date.now() + 1_500;
  await Promise.all(cluster.nodes.map((node) => node.stop()));
  writeFileSync(file, "retention-age: 1s\n");
  await expect.poll(() => Date.now()).toBeGreaterThan(dueAt);
  await Promise.all(cluster.nodes.map((node) => node.start()));
  await eventually(async () => expect((await postponedAt(url)).sort()).toEqual(["1", "2", "3"]));
  expect(await said(url, "topics", "delete", "other")).toContain("deleted");
  expect(await payloadsOf(url, "other")).toEqual([]);
  for (const each of urls) expect(await payloadsOf(each, "heat")).toEqual(["21"]);
  expect((await said(url, "retention", "apply")).match(/node \d removes/g)).toHaveLength(3);
  for (const each of urls) await expect.poll(() => payloadsOf(each, "heat")).toEqual([]);
  expect(await postponedAt(url)).toEqual([]);
});
