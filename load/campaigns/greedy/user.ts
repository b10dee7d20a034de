/** The users of the campaign, the login service that knows them, and their requests. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import type { Account } from "../../lib/accounts.ts";
import type { Cluster } from "../../lib/cluster.ts";
import { type Answer, askOnce, type Request } from "../../lib/http-client.ts";
import type { Address } from "../../lib/server.ts";
import { inParallel } from "../../lib/support.ts";
import { messageOf } from "../harness/campaign.ts";
import {
  type ClientEvents,
  type ClientOptions,
  openClient,
  type StrictClient,
} from "../harness/strict-client.ts";

/** The name of a user for whom the login service returns 250 grants. */
export const PRIVILEGED = "privileged";
/** A user who may read the state of the cluster. */
export const OPERATOR: Account = { name: "operator", password: "any" };
const AT_ONCE = 48;

/** Starts a login service, and resolves with its address. It accepts any password, and grants each user the topics under the user's name. */
export async function startLoginService(): Promise<string> {
  const server = createServer(async (request, response) => {
    const { user } = (await json(request).catch(() => ({}))) as { user?: string };
    const more = Array.from({ length: user === PRIVILEGED ? 248 : 0 }, (_, nth) => `${nth}`.padEnd(55, "x"));
    const grants = [
      ...["read", "write"].map((right) => ({ right, filter: `${user}/#` })),
      ...(user === OPERATOR.name ? [{ right: "read", filter: "$SYS/#" }] : []),
      ...more.map((filter) => ({ right: "write", filter })),
    ];
    response.end(JSON.stringify({ user, grants }));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/login`;
}

export class User {
  /** How often each result occurred: "ok", an error code, or the reason why no response came. */
  readonly answers: Map<string, number>;
  readonly #cluster: Cluster;
  readonly #login: Account;
  #turn = 0;

  constructor(cluster: Cluster, name: string, answers = new Map<string, number>()) {
    this.#cluster = cluster;
    this.#login = { name, password: "any" };
    this.answers = answers;
  }

  /** Returns the address of a running node, choosing the nodes in turn. */
  address(port: "http" | "mqtt"): Address {
    const { running, nodes } = this.#cluster;
    this.#turn += 1;
    const node = running[this.#turn % running.length] ?? nodes[0];
    if (node === undefined) throw new Error("there are no nodes");
    return { ...node[port], login: this.#login };
  }

  count(answer: string): string {
    this.answers.set(answer, (this.answers.get(answer) ?? 0) + 1);
    return answer;
  }

  async ask(...request: Request): Promise<Answer & { readonly code: string }> {
    const answer = await askOnce(this.address("http"), ...request).catch((error) => ({
      status: 0,
      body: messageOf(error),
    }));
    const isOk = answer.status > 0 && answer.status < 300;
    const code = isOk ? "ok" : (/"code":"(\w+)"/.exec(answer.body)?.[1] ?? "no answer");
    return { ...answer, code: this.count(code) };
  }

  flood(count: number, requestOf: (nth: number) => Request, atOnce = AT_ONCE): Promise<void> {
    return inParallel(count, atOnce, async (nth) => void (await this.ask(...requestOf(nth))));
  }

  /**
   * Floods the cluster, and then sends as many requests more slowly. A flood mostly hits temporary limits, and the slow
   * requests reach the quotas.
   */
  async fill(count: number, requestOf: (nth: number) => Request): Promise<void> {
    await this.flood(count, requestOf);
    await this.flood(count, (nth) => requestOf(count + nth), 3);
  }

  /** Connects with a persistent MQTT 5.0 session, unless the options say otherwise. Resolves with `null` if it is refused. */
  async connect(
    clientId: string,
    options: Partial<ClientOptions> = {},
    events: ClientEvents = {},
  ): Promise<StrictClient | null> {
    const usual = { clientId, clean: false, kept: true, connectTimeoutMs: 30_000 };
    const client = await openClient(this.address("mqtt"), { ...usual, ...options }, events).catch(
      (error) => void this.count(messageOf(error)),
    );
    if (client !== undefined) this.count("ok");
    return client ?? null;
  }
}
