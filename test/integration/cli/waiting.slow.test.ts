/** Tests that a node that is waiting for other members before it can start reports their ids, their addresses and the time waited. */
import { get, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { awaitedMembers } from "../../../src/node/peers.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { node, problem, run, saying, start } from "./support.ts";

async function waitingNode(
  flags: readonly string[],
): Promise<{ readonly url: string; readonly log: string }> {
  const port = await freePort();
  const child = start(["--data-dir", emptyFolder(), "--mqtt-port=0", `--http-port=${port}`, ...flags]);
  onTestFinished(() => void child.kill("SIGKILL"));
  return { url: `http://127.0.0.1:${port}`, log: await saying(child.stdout, "waiting since") };
}

it("while a node waits for a missing initial member, its log and doctor name that member", async () => {
  const other = `127.0.0.1:${await freePort()}`;
  const { url, log } = await waitingNode([
    "--node-id=1",
    `--initial-cluster=1=127.0.0.1:${await freePort()},2=${other}`,
  ]);
  const expected = new RegExp(`waiting since \\d{4}-\\S+Z \\(\\d+ s\\) for node 2 at ${other}`);
  expect(log).toMatch(expected);
  const { code, stdout } = await run(["doctor", "--url", url]);
  expect([code, stdout.toString()]).toEqual([1, expect.stringMatching(expected)]);
  const answer = await new Promise<IncomingMessage>((resolve) =>
    get(`${url}/readyz`, { headers: { host: "other.example" } }, resolve),
  );
  expect([answer.statusCode, await text(answer)]).toEqual([503, expect.not.stringContaining(other)]);
});

it("a joining node names the member that it is waiting for", async () => {
  const member = await node((_, response) => problem(response, 503, "no_leader", "no leader"));
  const { url, log } = await waitingNode(["--node-id=2", "--peer-port=0", "--join", member.url]);
  expect(log).toContain(`for the member at ${member.url}`);
  expect(await (await fetch(`${url}/readyz`)).text()).toContain(`for the member at ${member.url}`);
});

it.each<[string, string[], string[], RegExp]>([
  ["2", ["2"], ["3"], /^node 3 at n3:1 \(a new cluster/],
  ["", [], [], /^node 2 at n2:1, node 3 at n3:1 \(the cluster needs a majority/],
  ["2", ["2"], [], /^the leader, node 2 at n2:1,/],
  ["", ["2", "3"], [], /^a leader among/],
  ["1", ["2", "3"], [], /^its own log/],
])(
  "a starting node explains what it is waiting for, given the leader %j, live peers %j and never-seen peers %j",
  (leaderId, alive, unmet, expected) => {
    const peers = ["2", "3", "4"].map((id) => ({ id, addresses: [`n${id}:1`], isAlive: alive.includes(id) }));
    expect(awaitedMembers({ leaderId, voters: ["1", "2", "3"] }, peers, unmet)).toMatch(expected);
  },
);
