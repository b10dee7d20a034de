/** Tests `jangada top` against real nodes. The command periodically prints the activity since its previous report. */

import { connectAsync } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { Cluster } from "../../../load/lib/cluster.ts";
import { freePort } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { urlOf } from "../../support/http-calls.ts";
import { startTestNode } from "../../support/test-node.ts";
import { outcomeOf, run, start } from "./support.ts";

it("top --count 3 prints three reports of the node's activity and exits 0", async () => {
  const node = await startTestNode();
  onTestFinished(() => node.close());
  const child = start(["top", "--url", node.url, "--every", "400ms", "--count", "3"]);
  const ending = outcomeOf(child);
  const publishing = setInterval(() => {
    fetch(`${node.url}/topics/a/messages`, { method: "POST", body: "x" }).catch(() => undefined);
  }, 20);
  onTestFinished(() => clearInterval(publishing));
  const { code, stdout } = await ending;
  const looks = stdout
    .toString()
    .split(/^node 1 answers: /m)
    .slice(1);
  expect(looks).toHaveLength(3);
  for (const look of looks) {
    expect(look).toMatch(/^leader 1, term \d+, commit \d+/);
    expect(look).toMatch(/^messages +in [\d.]+\/s {3}out 0\/s$/m);
    expect(look).toMatch(/^1 +leader +- +yes/m);
  }
  expect(looks.at(-1)).toMatch(/^publish +median [\d.]+ m?s, p99 [\d.]+ m?s$/m);
  expect(looks.at(-1)).toMatch(/ 1 +http {2}127\.0\.0\.1\n\n.* topic\n.* B {2}a$/m);
  expect(code).toBe(0);
});

it("top shows the cluster's totals at a node that has no clients of its own", async () => {
  const cluster = await Cluster.start({ size: 2, testbed: new LoopbackTestbed(testDirectory("top")) });
  onTestFinished(() => cluster.close());
  const { host, port } = cluster.node(1).mqtt;
  const client = await connectAsync(`mqtt://${host}:${port}`);
  onTestFinished(() => client.endAsync(true));
  await client.subscribeAsync("a");
  const publishing = setInterval(() => client.publish("a", "x"), 10);
  onTestFinished(() => clearInterval(publishing));
  const screen = async () =>
    String((await run(["top", "--url", urlOf(cluster.node(2)), "--every", "100ms", "--count", "1"])).stdout);

  await expect
    .poll(screen)
    .toMatch(
      /^in the cluster:\nmessages +in [1-9][\d.,]*\/s {3}out [1-9].*\nrefused .*\nclients +1\nsessions +1$/m,
    );
  const text = await screen();
  expect(text).toMatch(/^at this node:\npublish +median -/m);
  expect(text).toMatch(/^node 2 answers: .*\nNo more members may fail: 2 of 2 voters/);
});

it("top exits 1 with `unreachable` when no node is listening", async () => {
  const { code, stderr } = await run(["top", "--url", `http://127.0.0.1:${await freePort()}`]);
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining("unreachable") });
});
