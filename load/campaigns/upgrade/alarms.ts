/**
 * Alarms in an upgrade: refused while an older process is left, and then a rule judges the messages of the older build too. Each method
 * rejects for a broken promise.
 */
import { strict as assert } from "node:assert";
import { askJson, withJson } from "../../lib/ask-cluster.js";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { JSON_BODY } from "../../lib/consumer-api.js";
import type { HistoryRecord, Request } from "../../lib/http-client.js";
import { bodyOf } from "../../lib/retained-api.js";
import { askAt } from "../harness/probes.js";

const RULE = { filter: "fridges/+", when: "t > 8" };
/** An older process would stop at each of these, or decide it differently. */
const SETTINGS = {
  "/alarms/warm": RULE,
  "/consumers/alarms": { filters: ["$alarms/#"], from: "earliest" },
  "/retention?filter=$alarms/%23": { age: "1y" },
};

const reading = (fridge: string, t: number): Request => [
  "POST",
  `/topic/messages?topic=fridges/${fridge}`,
  JSON.stringify({ t }),
];

interface Page {
  readonly messages: readonly HistoryRecord[];
}

function changesIn({ messages }: Page): string[] {
  return messages.map(({ topic, payload = "" }) => `${topic} ${JSON.parse(payload).state}`);
}

export class Alarms {
  readonly #cluster: Cluster;
  #isNew = true;
  #refusals = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** While all nodes run the older build. */
  async begin(): Promise<void> {
    const ask = askAt(await this.#cluster.leader());
    this.#isNew = (await ask(["GET", "/alarms"])).status === 404;
    for (const request of [reading("a", 9), reading("b", 3)]) bodyOf(await ask(request), 201);
  }

  /** At a replaced node, while an older member or edge is left. */
  async expectRefusal(node: ClusterNode): Promise<void> {
    for (const [path, json] of this.#isNew ? Object.entries(SETTINGS) : []) {
      const { status, body } = await askAt(node)(["PUT", path, JSON.stringify(json), JSON_BODY]);
      assert(
        status === 503 && body.includes('"upgrade_pending"'),
        `PUT ${path} got ${status} ${body} at node ${node.id}, though an older process is left`,
      );
      this.#refusals += 1;
    }
  }

  /** When all are replaced. */
  async use(): Promise<void> {
    for (const [path, json] of Object.entries(SETTINGS))
      await askJson(this.#cluster, path, withJson("PUT", json));
    const { watched, raised } = await askJson<Record<string, number>>(this.#cluster, "/alarms/warm");
    assert.deepEqual({ watched, raised }, { watched: 2, raised: 1 });
  }

  /** After a restart of every node. Resolves with a line for the log. */
  async check(): Promise<string> {
    const { nodes, edges } = this.#cluster;
    const ask = askAt(await this.#cluster.follower());
    // The first of these would raise the alarm again if a restart had lost it.
    for (const request of [reading("a", 10), reading("a", 3), reading("b", 9)])
      bodyOf(await ask(request), 201);
    const changes = ["a raised", "a cleared", "b raised"].map((change) => `$alarms/warm/fridges/${change}`);
    for (const node of [...nodes, ...edges]) {
      const read = async (route: string): Promise<string[]> =>
        changesIn(bodyOf<Page>(await askAt(node)(["GET", `${route}?topic=$alarms/%23`]), 200));
      // This read comes first, because it waits until the node is up to date.
      assert.deepEqual(await read("/retained"), changes.slice(-1));
      assert.deepEqual(await read("/messages"), changes);
    }
    const jobs = bodyOf<Page>(await ask(["POST", "/consumers/alarms/pull?max=10&wait=10"]), 200);
    assert.deepEqual(changesIn(jobs), changes);
    return `alarms were refused ${this.#refusals} times; then a rule judged messages of the older build, and outlasted a restart`;
  }
}
