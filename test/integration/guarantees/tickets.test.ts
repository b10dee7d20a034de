/** Tests on real nodes that ticket expiry uses the cluster's time, not the node's clock. */
import { expect, it, onTestFinished } from "vitest";
import { post } from "../../../load/lib/accounts.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { testDirectory } from "../../support/cleanup.ts";

/** Member 3 is an hour ahead, and the edge an hour behind. */
const WRONG_CLOCKS = `
  const flags = process.argv.join(" ");
  const hours = flags.includes("--node-id 3") - flags.includes("--edge-of");
  const { now } = Date;
  Date.now = () => now() + hours * 3_600_000;
`;

it("a node whose clock is an hour off accepts fresh stream tickets and refuses expired ones", async () => {
  const directory = testDirectory("tickets");
  const nodeArgs = ["--import", `data:text/javascript,${encodeURIComponent(WRONG_CLOCKS)}`];
  const cluster = await Cluster.start({
    size: 3,
    edges: 1,
    testbed: LoopbackTestbed.withSecret(directory),
    nodeArgs,
  });
  onTestFinished(() => cluster.close());
  const nodes = [cluster.node(1), cluster.node(3), ...cluster.edges];
  const ticketOf = async ({ http }: ClusterNode, expiresSeconds: number): Promise<string> =>
    JSON.parse(await post(http, "/tickets", { topics: ["news"], expiresSeconds })).url;
  const statusAt = async ({ http }: ClusterNode, ticket: string): Promise<number> => {
    const answer = await fetch(Object.assign(new URL(ticket), { port: http.port }));
    await answer.body?.cancel();
    return answer.status;
  };
  for (const issuer of nodes.slice(0, 2)) {
    const [fresh, brief] = [await ticketOf(issuer, 1_800), await ticketOf(issuer, 1)];
    expect(await Promise.all(nodes.map((node) => statusAt(node, fresh)))).toEqual([200, 200, 200]);
    await expect.poll(() => Promise.all(nodes.map((node) => statusAt(node, brief)))).toEqual([401, 401, 401]);
  }
});
