/** A user with a light load, who runs beside the greedy user. The cluster must never refuse this user's requests. */
import type { Cluster } from "../../lib/cluster.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import type { Report } from "../harness/campaign.ts";
import { User } from "./user.ts";

const PAUSE_MS = 200;
/** The timeout for this user's requests, which is long enough for a busy machine. */
export const PATIENCE_MS = 90_000;
const ACKNOWLEDGED_WITHIN_MS = 30_000;

export class Neighbour {
  slowestMs = 0;
  readonly user: User;
  readonly #cluster: Cluster;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.user = new User(cluster, "ana");
  }

  /** Sends requests until `isOver` returns true, and reports each kind of refusal once. */
  async watch(isOver: () => boolean, report: Report): Promise<void> {
    const seen = new Set<string>();
    while (!isOver()) {
      const { length } = this.#cluster.running;
      const failures = await this.#round();
      await delay(PAUSE_MS);
      // Ignore failures while a node is down, because some scenarios kill a node. A node that crashes by itself is detected later.
      if (this.#cluster.running.length < length) continue;
      for (const failure of failures.filter((it) => !seen.has(it))) {
        seen.add(failure);
        report("wrong_answer", `the other user's ${failure}`);
      }
    }
  }

  /** Waits until all of this user's requests succeed. Rejects after a timeout. */
  async untilServed(when: string): Promise<void> {
    let failures: readonly string[] = [];
    const isServed = async (): Promise<boolean> => {
      failures = await this.#round();
      return failures.length === 0;
    };
    if (!(await waitUntil(isServed, PATIENCE_MS, PAUSE_MS)))
      throw new Error(`${when}, the other user is not served: ${failures.join("; ")}`);
  }

  async #round(): Promise<readonly string[]> {
    const startMs = performance.now();
    const answers = await Promise.all([
      this.user.ask("POST", "/topic/messages?topic=ana/readings", "21.5"),
      this.user.ask("PATCH", "/topic/retained?topic=ana/state", '{"on":true}'),
      this.user.ask("GET", "/retained?topic=ana/state"),
      this.#overMqtt(),
    ]);
    this.slowestMs = Math.max(this.slowestMs, performance.now() - startMs);
    const names = ["publish", "patch", "read", "publish over MQTT"];
    return answers.flatMap(({ code, body }, at) => (code === "ok" ? [] : `${names[at]} got ${code} ${body}`));
  }

  /** Publishes twice over MQTT. An overloaded node stops reading a connection after a publish, which only a second publish reveals. */
  async #overMqtt(): Promise<{ readonly code: string; readonly body: string }> {
    const reasons: number[] = [];
    const onDone = (_: unknown, reason: number): void => void reasons.push(reason);
    const client = await this.user.connect("ana", { clean: true, kept: false }, { onDone });
    for (const count of client === null ? [] : [1, 2]) {
      client?.publish("ana/readings", "21.5", 1);
      await waitUntil(() => reasons.length >= count || !client?.isOpen, ACKNOWLEDGED_WITHIN_MS);
    }
    client?.disconnect();
    const isOk = reasons.length === 2 && reasons.every((reason) => reason < 0x80);
    return {
      code: isOk ? "ok" : "no acknowledgement",
      body: client === null ? "(not connected)" : reasons.join(),
    };
  }
}
