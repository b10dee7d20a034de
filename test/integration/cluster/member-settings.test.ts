import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { encodeIdentity } from "../../../src/replica/directory/node-identity.ts";
import { publishMessage } from "../../support/http-calls.ts";
import { run } from "../cli/in-process.ts";
import { Api } from "../consumers/api.ts";
import { overviewAt } from "../retention/support.ts";
import { GrownCluster } from "./grown-cluster.ts";

const DAY_MS = 86_400_000;

it("a joining member adopts the cluster's retention, and a member with a different setting is reported", async () => {
  const cluster = new GrownCluster();
  const first = await cluster.start(1, "--retention-age=30d");
  await publishMessage(first.url, "quiet", "21.5");
  const retentionAt = async ({ url }: { url: string }) => (await fetch(`${url}/topic?topic=quiet`)).text();
  const differences = async () =>
    (await overviewAt(cluster.node(2).url)).problems.filter(({ kind }) => kind === "settings_differ");

  for (const _ of ["the join", "a restart"]) {
    expect(await retentionAt(await cluster.start(2, "--learner"))).toContain(`:${30 * DAY_MS}`);
    expect(await differences()).toEqual([]);
  }

  // A flag that is given explicitly overrides the cluster's setting.
  const second = await cluster.start(2, "--learner", "--retention-age=24h");
  expect(await retentionAt(second)).toContain(`:${DAY_MS}`);
  await expect
    .poll(differences)
    .toMatchObject([
      { subject: "--retention-age", cause: expect.stringMatching(/30.* on node 1, .* on node 2/) },
    ]);
  expect(cluster.warnings).toContainEqual(expect.stringContaining("different histories"));
  const { stdout } = await run(["doctor", "--url", second.url]);
  expect(String(stdout)).toContain("The members keep different histories");
});

it("a member that inherited the defaults uses the defaults, also if it joined under release 1.3.0", async () => {
  const cluster = new GrownCluster();
  await cluster.start(1);
  const second = await cluster.start(2, "--learner");
  const defaults = async () => (await new Api(cluster.node(2).url).do("GET /retention")).defaults;
  expect(await defaults()).toMatchObject({ ageMs: null, automatic: true });

  const restartWithTicket = async (retentionAgeMs: number, retentionBytes: number) => {
    await cluster.node(2).stop();
    const file = join(second.dataDir, "node.json");
    const { check: _, ...identity } = JSON.parse(readFileSync(file, "utf8"));
    identity.ticket.retention = { retentionAgeMs, retentionBytes, sessionBacklogBytes: 2 ** 30 };
    writeFileSync(file, encodeIdentity(identity));
    await cluster.start(2, "--learner");
  };
  await restartWithTicket(DAY_MS, 2 ** 30);
  expect(await defaults()).toMatchObject({ ageMs: null, automatic: true });
  await restartWithTicket(2 * DAY_MS, 2 ** 31);
  expect(await defaults()).toEqual({ ageMs: 2 * DAY_MS, bytes: 2 ** 31, automatic: false });
});
