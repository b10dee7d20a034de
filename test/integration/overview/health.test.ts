/** Tests that the cluster overview, `jangada doctor` and the metrics of real nodes report the same problems. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { examineNode } from "../../../src/cli/doctor/node-examination.ts";
import { shapes } from "../../../src/services/overview/base/report.ts";
import { Overview } from "../../../src/services/overview/overview.ts";
import { Lags } from "../../../src/services/overview/statistics/lags.ts";
import { eventually } from "../../support/eventually.ts";
import type { TestNode } from "../../support/test-node.ts";
import { run } from "../cli/support.ts";
import { clientAt, edgeOf, started, threeMembers } from "../edges/stage.ts";

const soon = (check: () => Promise<unknown>) => eventually(check, 200);

async function listedAt({ url }: TestNode): Promise<string[]> {
  const { problems } = shapes.overview.parse(await (await fetch(`${url}/overview`)).json());
  return problems.map(({ severity, kind }) => `${severity} ${kind}`).sort();
}

/** Lists the problems that a node's metrics report, or returns `null` if the node does not export that gauge. */
async function countedAt({ url }: TestNode, gauge = "problems"): Promise<string[] | null> {
  const text = await (await fetch(`${url}/metrics`)).text();
  if (!text.includes(`# TYPE jangada_${gauge} gauge`)) return null;
  const series = text.matchAll(
    new RegExp(`^jangada_${gauge}\\{kind="(\\w+)",severity="(\\w+)"\\} (\\d+)$`, "gm"),
  );
  return [...series]
    .flatMap(([, kind, severity, count]) => Array(Number(count)).fill(`${severity} ${kind}`))
    .sort();
}

async function doctorAt({ url }: TestNode): Promise<string> {
  return (await examineNode(new URL(url))).map(({ verdict, text }) => `${verdict} ${text}\n`).join("");
}

it("a new node reports no problem in the overview or the metrics, although it has never had a backup", async () => {
  const node = await started();
  const ofMachine = (problem: string): boolean => problem.includes("disk_");
  for (const problems of [
    await listedAt(node),
    await countedAt(node),
    await countedAt(node, "node_problems"),
  ])
    expect(problems?.filter((problem) => !ofMachine(problem))).toEqual([]);
});

it("every member reports a flooding client as a cluster problem, but only the client's node counts it as its own", async () => {
  const [first, second] = await threeMembers();
  const init = {
    method: "POST",
    headers: { "content-type": "application/x-ndjson" },
    body: "1\n".repeat(1_000),
  };
  await soon(async () => {
    for (let batch = 0; batch < 3; batch += 1)
      await (await fetch(`${second!.url}/topic/messages?topic=a`, init)).text();
    expect(await doctorAt(first!)).toMatch(/^warning flooding_client: HTTP publisher .* on node 2 /m);
    expect(await countedAt(first!)).toContain("warning flooding_client");
    expect(await countedAt(first!, "node_problems")).not.toContain("warning flooding_client");
    expect(await countedAt(second!, "node_problems")).toContain("warning flooding_client");
  });
});

it("a metrics scrape asks each member once for a short report, instead of building the full overview", async () => {
  const [first] = await threeMembers();
  await soon(async () => expect(await listedAt(first!)).not.toContain("critical quorum_at_risk"));
  const [nodeReport, report] = [
    vi.spyOn(Overview.prototype, "nodeReport"),
    vi.spyOn(Overview.prototype, "report"),
  ];
  const recent = vi.spyOn(Lags.prototype, "ofConnectionsForScrapes");
  onTestFinished(() => void vi.restoreAllMocks());
  await countedAt(first!);
  await expect.poll(() => nodeReport.mock.calls.flat()).toEqual(["scrape", "scrape", "scrape"]);
  expect([recent.mock.calls.length, report.mock.calls.length]).toEqual([3, 0]);
});

it("without a leader, the metrics and the overview report the same problems, and doctor exits with 1", async () => {
  const [first, ...others] = await threeMembers();
  await Promise.all(others.map((node) => node.stop()));
  await soon(async () => {
    const listed = await listedAt(first!);
    expect(listed).toEqual(expect.arrayContaining(["critical no_leader"]));
    expect(await countedAt(first!)).toEqual(listed);
  });
  const { code, stdout } = await run(["doctor", "--url", first!.url]);
  expect([code, String(stdout)]).toEqual([
    1,
    expect.stringMatching(/^bad no_leader: .* other voters \(2, 3\) are down/m),
  ]);
});

it("messages dropped at an edge are reported as a cluster problem by the members, and as a node problem by the edge", async () => {
  const member = await started();
  const edge = await edgeOf([member]);
  const client = await clientAt(edge, { protocolVersion: 5, properties: { maximumPacketSize: 200 } });
  await client.subscribeAsync("camera");
  await (await clientAt(member)).publishAsync("camera", "x".repeat(1_000));
  await soon(async () => {
    expect(await doctorAt(member)).toMatch(
      /^warning messages_dropped: .* 1 for the reason packet_too_large/m,
    );
    expect(await countedAt(edge, "node_problems")).toContain("warning messages_dropped");
    expect(await countedAt(member)).toContain("warning messages_dropped");
  });
  expect(await countedAt(member, "node_problems")).not.toContain("warning messages_dropped");
  expect(await countedAt(edge)).toBeNull();
});

it("a backup that is two days old is overdue, until the next one is confirmed", async () => {
  const before = await started();
  await before.stop();
  const atMs = Date.now() - 48 * 3_600_000;
  writeFileSync(join(before.dataDir, "groups/0/last-backup.json"), JSON.stringify({ atMs }));
  const node = await started({ dataDir: before.dataDir });
  expect(await listedAt(node)).toContain("warning backup_overdue");
  const { code } = await run(["backup", join(before.dataDir, "new.backup"), "--url", node.url]);
  expect(code).toBe(0);
  expect(await listedAt(node)).not.toContain("warning backup_overdue");
});
