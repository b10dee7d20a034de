/** Retention rules in an upgrade: refused while an older process is left, and then in force for the messages of the older build too. */
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { JSON_BODY } from "../../lib/consumer-api.js";
import { type Answer, askOnce, type HistoryRecord } from "../../lib/http-client.js";
import { waitUntil } from "../../lib/support.js";
import { isSuccess } from "../harness/publishers.js";

const MESSAGES = "/topic/messages?topic=ruled/a";
/** The last two messages alone exceed the budget. */
const RULE = JSON.stringify({ last: 2, bytes: 1, whenFull: "refuse" });
const PATIENCE_MS = 120_000;
const POLL_MS = 200;

const setRule = ({ http }: ClusterNode): Promise<Answer> =>
  askOnce(http, "PUT", "/retention?filter=ruled/%23", RULE, JSON_BODY);

export class Rules {
  readonly #cluster: Cluster;
  readonly #report: (detail: string) => void;
  #isNew = true;

  constructor(cluster: Cluster, report: (detail: string) => void) {
    this.#cluster = cluster;
    this.#report = report;
  }

  /** While all nodes run the older build. */
  async begin(): Promise<void> {
    const { http } = await this.#cluster.leader();
    this.#isNew = (await askOnce(http, "GET", "/retention")).status === 404;
    for (const payload of "abcde") await askOnce(http, "POST", "/topics/ruled%2Fa/messages", payload);
  }

  /** At a replaced node, while an older member or edge is left. */
  async expectRefusal(node: ClusterNode): Promise<void> {
    if (!this.#isNew) return;
    const { status, body } = await setRule(node);
    if (status !== 503 || !body.includes('"upgrade_pending"'))
      this.#report(`a rule got ${status} ${body} at node ${node.id}, though an older process is left`);
  }

  /** When all are replaced. */
  async use(): Promise<void> {
    const isSet = async (): Promise<boolean> => isSuccess(await setRule(await this.#cluster.follower()));
    if (!(await waitUntil(isSet, PATIENCE_MS, POLL_MS))) this.#report("a rule is refused after the upgrade");
  }

  /** After a restart of every node. Resolves with a line for the log. */
  async check(): Promise<string> {
    for (const { id, http } of [...this.#cluster.nodes, ...this.#cluster.edges]) {
      const kept = async (): Promise<string> => {
        const { messages = [] }: { messages?: HistoryRecord[] } = JSON.parse(
          (await askOnce(http, "GET", MESSAGES)).body,
        );
        return messages.map(({ payload }) => payload).join("");
      };
      if (!(await waitUntil(async () => (await kept()) === "de", PATIENCE_MS, POLL_MS)))
        this.#report(`a rule of the last 2 keeps [${await kept()}] of [abcde] at node ${id}`);
      const { status, body } = await askOnce(http, "POST", MESSAGES, "f");
      if (!body.includes('"retention_full"'))
        this.#report(`a full rule answers ${status} ${body} at node ${id}`);
    }
    return `a retention rule was tried ${this.#isNew ? "during and " : ""}after the upgrade, on messages of the older build`;
  }
}
