/** Tests `jangada cluster`, mostly against a mock server that records the requests. */
import { describe, expect, it, onTestFinished, test } from "vitest";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "./in-process.ts";
import { json, node, problem } from "./support.ts";

const GROUP = {
  nodeId: "2",
  leaderId: "1",
  term: 7,
  commitIndex: 1_200,
  appliedIndex: 1_198,
  members: [
    { id: "1", role: "leader", peer: "127.0.0.1:7001", alive: true, matchIndex: 1_200 },
    { id: "2", role: "voter", peer: "[::1]:7002", alive: true, matchIndex: 1_190 },
    { id: "13", role: "learner", peer: "node-13\n.example:7003", alive: false, matchIndex: 4 },
  ],
  edges: [],
};

describe("cluster status", () => {
  it("prints the leader and a table of the members", async () => {
    const { url, seen } = await node((_request, response) => json(response, 200, GROUP));
    const { code, stdout } = await run(["cluster", "status", "--url", url]);
    expect({ code, stdout: stdout.toString().split("\n") }).toEqual({
      code: 0,
      stdout: [
        "node 2 answers: leader 1, term 7, commit 1200, applied here 1198",
        "id  role     peer                   alive  match  lag",
        "1   leader   127.0.0.1:7001         yes    1200   0",
        "2   voter    [::1]:7002             yes    1190   10",
        "13  learner  node-13 .example:7003  no     4      1196",
        "",
      ],
    });
    expect(seen.map(({ method, url: path }) => `${method} ${path}`)).toEqual(["GET /cluster"]);
  });

  it("shows the remaining bytes and time for a member that is catching up", async () => {
    const catchUp = { by: "snapshot", bytesLeft: 2 ** 29, bytesTotal: 2 ** 31, secondsLeft: 170 };
    const members = [{ ...GROUP.members[1], catchUp }];
    const { url } = await node((_request, response) => json(response, 200, { ...GROUP, members }));
    const { stdout } = await run(["cluster", "status", "--url", url]);
    expect(stdout.toString()).toContain("10   catching up: 512MiB of 2GiB left by snapshot, about 3 min\n");
  });

  it("with --local, prints one node's view even without a leader", async () => {
    const lost = { ...GROUP, leaderId: "" };
    const { url, seen } = await node((_request, response) => json(response, 200, lost));
    const { stdout } = await run(["cluster", "status", "--local", "--url", url]);
    const [first, , row] = stdout.toString().split("\n");
    expect(first).toBe("node 2 answers: no leader, term 7, commit 1200, applied here 1198");
    expect(row).toBe("1   leader   127.0.0.1:7001         yes    -      -");
    expect(seen.map(({ url: path }) => path)).toEqual(["/cluster?consistency=local"]);
  });

  it("with --json, prints the node's response", async () => {
    const { url } = await node((_request, response) => json(response, 200, GROUP));
    const { stdout } = await run(["cluster", "status", "--json"], { env: { JANGADA_URL: url } });
    expect(stdout.toString()).toBe(`${JSON.stringify(GROUP)}\n`);
  });

  it("on a real single node, lists that node as the leader", async () => {
    const lone = await startTestNode();
    onTestFinished(() => lone.close());
    const { code, stdout } = await run(["cluster", "status", "--url", lone.url]);
    expect(code).toBe(0);
    expect(stdout.toString()).toMatch(
      /^node 1 answers: leader 1, term \d+, commit \d+, applied here \d+\nid +role +peer +alive +match +lag\n1 +leader +- +yes +\d+ +0\n\nNo member may fail: node 1 is the only voter\.\n$/,
    );
  });

  it("without a leader, shows the node's own view, but still fails and prints no JSON", async () => {
    const { url } = await node((request, response) =>
      request.url?.includes("consistency=local")
        ? json(response, 200, { ...GROUP, leaderId: "" })
        : problem(response, 503, "no_leader", "no leader now; retry, or ask for ?consistency=local"),
    );
    const local = await run(["cluster", "status", "--local", "--url", url]);
    const { code, stdout, stderr } = await run(["cluster", "status", "--url", url]);
    expect([code, String(stdout)]).toEqual([1, String(local.stdout)]);
    expect(stderr).toMatch(/^jangada: no_leader: .* may be stale/);
    const asJson = await run(["cluster", "status", "--json", "--url", url]);
    expect([asJson.code, String(asJson.stdout)]).toEqual([1, ""]);
  });

  it("without a leader or a local view, exits with 1 and no_leader", async () => {
    const { url } = await node((_request, response) =>
      problem(response, 503, "no_leader", "no leader now; retry, or ask for ?consistency=local"),
    );
    const { code, stderr } = await run(["cluster", "status", "--url", url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: "jangada: no_leader: no leader now; retry, or ask with --local\n",
    });
  });

  test.each(["[]", "{}", '{"members":{}}', '{"members":[1]}', "{"])(
    "given the malformed response %s, exits with bad_answer",
    async (body) => {
      const { url } = await node((_request, response) => response.writeHead(200).end(body));
      const { code, stderr } = await run(["cluster", "status", "--url", url]);
      expect({ code, stderr }).toEqual({
        code: 1,
        stderr: expect.stringMatching(/^jangada: bad_answer: [^\n]+\n$/),
      });
    },
  );
});

describe("membership commands", () => {
  test.each([
    [
      ["add", "4", "10.0.0.4:7001"],
      "POST /cluster/members",
      { id: "4", peer: "10.0.0.4:7001", learner: false },
      "added 4; it votes when it has caught up\n",
    ],
    [
      ["add", "4", "[::1]:7001", "--learner"],
      "POST /cluster/members",
      { id: "4", peer: "[::1]:7001", learner: true },
      "added 4 as a learner\n",
    ],
    [["remove", "4"], "DELETE /cluster/members/4", null, "removed 4\n"],
    [["promote", "4"], "POST /cluster/members/4/promote", null, "4 votes, or will when it has caught up\n"],
    [["transfer", "3"], "POST /cluster/leader", { id: "3" }, "node 3 leads\n"],
    [["transfer"], "POST /cluster/leader", {}, "node 3 leads\n"],
  ])("%j sends %s", async (args, request, body, said) => {
    const { url, seen } = await node(({ method }, response) => {
      if (method === "DELETE") response.writeHead(204).end();
      else json(response, 200, { id: "4", leaderId: "3" });
    });
    const { code, stdout, stderr } = await run(["cluster", ...args, "--url", url]);
    expect({ code, stdout: stdout.toString(), stderr }).toEqual({ code: 0, stdout: said, stderr: "" });
    const [one] = seen;
    expect(`${one?.method} ${one?.url}`).toBe(request);
    const sent = one?.body.toString() ?? "";
    expect(sent === "" ? null : JSON.parse(sent)).toEqual(body);
  });

  it("with --json, print the node's response", async () => {
    const ticket = { clusterId: "c", members: [] };
    const { url } = await node((_request, response) => json(response, 201, ticket));
    const { stdout } = await run(["cluster", "add", "4", "a:1", "--json", "--url", url]);
    expect(stdout.toString()).toBe(`${JSON.stringify(ticket)}\n`);
  });

  it("exit with 1 and the node's error code when the node refuses", async () => {
    const { url } = await node((_request, response) =>
      problem(response, 409, "quorum_at_risk", "start or replace members first"),
    );
    const { code, stderr } = await run(["cluster", "remove", "2", "--url", url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: "jangada: quorum_at_risk: start or replace members first\n",
    });
  });

  it("fail with a one-line error on a single node", async () => {
    const lone = await startTestNode();
    onTestFinished(() => lone.close());
    const { code, stderr } = await run(["cluster", "transfer", "2", "--url", lone.url]);
    expect(code).toBe(1);
    expect(stderr).toMatch(/^jangada: [a-z_]+: [^\n]+\n$/);
  });
});

describe("invalid arguments", () => {
  test.each([
    [[], "cluster needs one of status, add, remove, promote, transfer"],
    [["stat"], "unknown command cluster stat; did you mean status?"],
    [["status", "1"], "cluster status: too many arguments: 1"],
    [["add"], "cluster add needs ID HOST:PORT"],
    [["add", "4"], "cluster add needs ID HOST:PORT"],
    [
      ["add", "4", "a"],
      'HOST:PORT: must be host:port with a port from 1 to 65535, IPv6 in brackets, not "a"',
    ],
    [["add", "n4", "a:1"], 'ID: must be a positive whole number of at most 15 digits, not "n4"'],
    [["add", "4", "a:1", "5"], "cluster add: too many arguments: 5"],
    [["remove"], "cluster remove needs ID"],
    [["remove", "../topics/a"], "ID: must be a positive whole number"],
    [["promote"], "cluster promote needs ID"],
    [["transfer", "1", "2"], "cluster transfer: too many arguments: 2"],
    [["transfer", "x"], "ID: must be a positive whole number"],
    [["remove", "4", "--learner"], "flag --learner: only with cluster add"],
    [["add", "4", "a:1", "--local"], "flag --local: only with cluster status"],
    [["status", "--jsno"], "unknown flag --jsno; did you mean --json?"],
  ])("%j exits with 2 and a one-line error", async (args, line) => {
    const { code, stdout, stderr } = await run(["cluster", ...args]);
    expect({ code, stdout: stdout.toString() }).toEqual({ code: 2, stdout: "" });
    expect(stderr).toContain(`jangada: ${line}`);
    expect(stderr.trimEnd()).not.toContain("\n");
  });
});

it("the help lists jangada cluster and its subcommands", async () => {
  expect((await run(["--help"])).stdout.toString()).toMatch(/^ {2}jangada cluster +show /m);
  expect((await run(["help", "cluster"])).stdout.toString()).toContain(
    "cluster add ID HOST:PORT [--learner]",
  );
});
