/** Tests `jangada doctor` against a running node, and the GET /node route that it reads. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { examineNode } from "../../../src/cli/doctor/node-examination.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { json, node, problem, run } from "./support.ts";

let broker: TestNode;
beforeAll(async () => {
  broker = await startTestNode();
});
afterAll(() => broker.close());

it("GET /node reports the MQTT port that the operating system assigned", async () => {
  expect(await (await fetch(`${broker.url}/node`)).json()).toMatchObject({
    nodeId: "1",
    mqttPort: broker.mqttPort,
    mqttAdvertise: null,
    diskFull: false,
  });
});

it("doctor with only --url examines that node and exits with 0", async () => {
  const { code, stdout } = await run(["doctor", "--url", broker.url]);
  expect(stdout.toString()).toMatch(
    /^ok {2}node 1 runs at .*, version \d.*\nok {2}node 1 leads\. No member may fail/,
  );
  expect(code).toBe(0);
});

it("doctor does not report a running node's own ports as taken, unless it is checking for another node id", async () => {
  const args = [
    "doctor",
    "--data-dir",
    broker.dataDir,
    `--http-port=${broker.httpPort}`,
    `--mqtt-port=${broker.mqttPort}`,
  ];
  const own = (await run(args)).stdout.toString();
  expect(own).toContain(`node 1 runs at ${broker.url}`);
  // Ignore the disk speed check, because this machine's disk may be slow.
  expect(own).not.toMatch(/^bad (?!.*on disk after)/m);
  const other = (
    await run([...args, "--node-id", "2"], { env: { JANGADA_URL: broker.url } })
  ).stdout.toString();
  expect(other).toContain(`bad port ${broker.httpPort}`);
  expect(other).toContain(`node 1 runs at ${broker.url}`);
});

const WELL = {
  nodeId: "1",
  leaderId: "1",
  members: ["1", "2", "3"].map((id) => ({ id, role: "voter", peer: `n${id}:7000`, alive: true })),
};
const listed = (severity: string, kind: string, more = {}) => ({
  ...{ kind, severity, node: "1", subject: "", topics: [], cause: "Cause.", remedy: "Remedy." },
  ...more,
});

interface Responses {
  readonly cluster?: object;
  readonly facts?: object;
  readonly metrics?: string;
  /** The problems that the mock node lists in its overview. With `null`, it refuses the overview request. */
  readonly problems?: readonly object[] | null;
}

async function doctorAt({ cluster, facts, metrics, problems = [] }: Responses): Promise<string> {
  const tolerance = { failures: 1, summary: "Summary." };
  const { url } = await node((request, response) => {
    const path = request.url?.split("?")[0];
    if (path === "/metrics") response.end(metrics);
    else if (path === "/overview" && problems === null) problem(response, 403, "not_authorized", "no grant");
    else if (path === "/overview") json(response, 200, { problems, tolerance });
    else if (path === "/login") json(response, 200, { open: true });
    else if (path !== "/node") json(response, 200, { ...WELL, ...cluster });
    else if (facts !== undefined) json(response, 200, facts);
    else problem(response, 403, "not_authorized", "no grant");
  });
  return (await examineNode(new URL(url))).map(({ verdict, text }) => `${verdict} ${text}\n`).join("");
}

it.each<[string, Responses, RegExp]>([
  ["a healthy node has no complaint", {}, /^$/],
  ["another program is bad", { cluster: { nodeId: null } }, /^bad .*not a Jangada node/],
  ["--durability os is a warning", { facts: { durability: "os" } }, /^warning .*power cut\S* .*\n$/],
  [
    "a problem of a kind that it does not know is printed with its severity",
    { problems: [listed("critical", "new_kind"), listed("warning", "other", { topics: ["a", "b\u001b"] })] },
    /^bad new_kind: Cause\. Remedy\.\nwarning other: Cause\. Topics: a, b\\u001b\. Remedy\.\n$/,
  ],
  [
    "a missing leader is bad",
    { cluster: { leaderId: "" }, problems: [listed("critical", "no_leader")] },
    /^bad no leader is known.*\nbad no_leader: /,
  ],
  [
    "figures are not judged",
    { metrics: "jangada_wall_clock_offset_seconds -9\nprocess_open_fds 9\nprocess_max_fds 10" },
    /^$/,
  ],
  ["a refused overview is bad", { problems: null }, /^bad not_authorized: .*\nbad .*health is unknown/],
])("%s", async (_title, responses, expected) => {
  expect((await doctorAt(responses)).replace(/^good .*\n/gm, "")).toMatch(expected);
});

it("doctor prints how many members may fail", async () => {
  expect(await doctorAt({})).toContain("good node 1 leads. Summary.\n");
  const atRisk = await doctorAt({ problems: [listed("critical", "quorum_at_risk")] });
  expect(atRisk).toContain("bad node 1 leads. Summary.\n");
});

it("doctor lists file descriptor usage as good only if the examined node reports no problem with it", async () => {
  const metrics = "process_open_fds 9\nprocess_max_fds 10";
  const withProblemAt = (node: string) =>
    doctorAt({ metrics, problems: [listed("warning", "descriptors_low", { node })] });
  expect(await withProblemAt("2")).toContain("good 9 of 10 file descriptors");
  expect(await withProblemAt("1")).not.toContain("9 of 10");
});
