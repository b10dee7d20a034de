/** Presence in an upgrade: while a member does not know it, nothing of it reaches the log, where it would stop that member. */
import mqtt from "mqtt";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { JSON_BODY } from "../../lib/consumer-api.js";
import { askOnce } from "../../lib/http-client.js";
import { eventsOf, openTab } from "../../lib/presence.js";
import { waitUntil } from "../../lib/support.js";

const EARLY = "online/early";
const TOPIC = "online/upgraded";
const PATIENCE_MS = 120_000;
const POLL_MS = 200;

export class Presence {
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
    this.#isNew = (await askOnce(http, "GET", "/presence/clients")).status === 404;
  }

  /** At a replaced node, while an older one is left. Resolves with a line for the log. */
  async expectNothing(node: ClusterNode): Promise<string> {
    if (!this.#isNew) return "the older build has presence too";
    const { status, body } = await askOnce(
      node.http,
      "PUT",
      "/presence/clients",
      '{"enabled":true}',
      JSON_BODY,
    );
    if (status !== 503 || !body.includes('"upgrade_pending"'))
      this.#report(`$clients/ got ${status} ${body} at node ${node.id}, though an older member is left`);
    const properties = { userProperties: { "jangada-presence": EARLY } };
    const [tab, client] = await Promise.allSettled([
      openTab(node.http, EARLY, 0),
      mqtt.connectAsync({ ...node.mqtt, protocolVersion: 5, reconnectPeriod: 0, properties }),
    ]);
    const events = await eventsOf(node.http, EARLY);
    if (events !== "") this.#report(`a presence has [${events}], though an older member is left`);
    if (tab.status === "fulfilled") tab.value.close();
    if (client.status === "fulfilled") await client.value.endAsync();
    const [stream, device] = [tab, client].map((it) => (it.status === "fulfilled" ? "let in" : "refused"));
    return `with a presence at node ${node.id}, a stream is ${stream} and an MQTT client ${device}; nothing is stored`;
  }

  /** When the group has adopted the behaviour: opens a tab, which its node's restart ends. */
  async use(): Promise<void> {
    await openTab((await this.#cluster.follower()).http, TOPIC, 1);
    await this.#expect("arrives");
  }

  /** After that restart. Resolves with a line for the log. */
  async check(): Promise<string> {
    return `a presence after the upgrade, through its node's restart: [${await this.#expect("arrives, ends")}]`;
  }

  async #expect(expected: string): Promise<string> {
    const { http } = await this.#cluster.leader();
    await waitUntil(async () => (await eventsOf(http, TOPIC)) === expected, PATIENCE_MS, POLL_MS);
    const events = await eventsOf(http, TOPIC);
    if (events !== expected) this.#report(`a presence has [${events}], not [${expected}]`);
    return events;
  }
}
