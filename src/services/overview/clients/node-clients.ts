/**
 * Lists the connections of this node and its worker processes for GET /clients, and disconnects a client on
 * any process in the cluster.
 */

import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { compareStrings } from "../../../../common/sorted-set.ts";
import { RANKED_PER_CHECK, TopN } from "../../../../common/top-n.ts";
import { type NodeLinks, NodeQuery, workersOf } from "../../../replica/peers/node-query.ts";
import { isEdge } from "../../../state-machine/effects.ts";
import { addedRates, type ClientName, clientKey, clientName, lag, rates } from "../base/report.ts";
import { type Lags, type MeteredSubscriber, NO_LAG } from "../statistics/lags.ts";
import type { Meters } from "../statistics/meters.ts";
import type { OwnClient } from "./own-clients.ts";
import { ORDERS } from "./shapes.ts";

type Name = Pick<ClientName, "id" | "edge">;

export interface NodeClientsSources {
  readonly links: NodeLinks;
  readonly meters: Meters;
  readonly lags: Pick<Lags, "ofConnections" | "ofClients">;
  readonly clients: () => readonly (OwnClient & MeteredSubscriber)[];
  /** Closes a client's connection to this process. Returns false if the client is not connected here. */
  readonly kick: (name: Name) => boolean;
}

const figure = z.enum(ORDERS).exclude(["id"]);
const keysAfter = z.object({ after: z.string(), limit: z.number(), withPublishers: z.boolean() });
const connection = z.object({
  ...clientName.shape,
  protocol: z.enum(["3.1", "3.1.1", "5.0", "HTTP/1.0", "HTTP/1.1", "HTTP/2"]).optional(),
  connectedAt: z.number(),
  subscriptions: z.array(z.string()),
  behind: z.boolean(),
  rates,
  ...lag.shape,
});
const keys = z.array(z.string());
const columns = z.object({ keys, values: z.array(z.number()) });

const questions = {
  keys: { name: "connections-keys", question: keysAfter, answer: keys },
  figures: { name: "connections-figures", question: figure, answer: columns },
  rows: { name: "connections-rows", question: keys, answer: z.array(connection) },
  kick: {
    name: "connections-kick",
    question: clientName.pick({ id: true, edge: true }),
    answer: z.boolean(),
  },
};

type Figure = z.infer<typeof figure>;
type KeysAfter = z.infer<typeof keysAfter>;
type Columns = z.infer<typeof columns>;
type Connection = z.infer<typeof connection>;

/**
 * Returns the prefix of the ids that `process` gives its SSE streams. For an edge node or worker process, it
 * includes the last part of the process name, so that the ids do not collide with those of other processes.
 */
export function streamPrefixOf(process: string): string {
  return isEdge(process) ? `sse-${process.slice(process.lastIndexOf("-") + 1)}-` : "sse-";
}

/**
 * Queries the clients connected to this node and its workers. Clients are identified by their `clientKey`.
 */
export class NodeClients {
  readonly #sources: NodeClientsSources;
  readonly #keys: NodeQuery<KeysAfter, string[]>;
  readonly #figures: NodeQuery<Figure, Columns>;
  readonly #rows: NodeQuery<string[], Connection[]>;
  readonly #kick: NodeQuery<Name, boolean>;

  constructor(sources: NodeClientsSources) {
    const { links, kick } = sources;
    this.#sources = sources;
    this.#keys = new NodeQuery(links, questions.keys, (asked) => this.#ownKeys(asked));
    this.#figures = new NodeQuery(links, questions.figures, (asked) => this.#ownFigures(asked));
    this.#rows = new NodeQuery(links, questions.rows, (asked) => this.#ownRows(asked));
    this.#kick = new NodeQuery(links, questions.kick, async (name) => kick(name));
  }

  /**
   * Returns the names of this node's main process and worker processes, to pass to this class's query
   * methods. Those methods remove a process from the set if it does not respond, so later queries with the
   * same set do not wait for it again.
   */
  processes(): Set<string> {
    const { links } = this.#sources;
    return new Set([links.self(), ...workersOf(links)]);
  }

  /**
   * Lists one page of the clients connected to `processes`. Each client is given as a key made of its id and
   * protocol. The keys are sorted, and start after `asked.after`. `asked.limit` applies to each process, so
   * the result may be longer.
   */
  async keys(asked: KeysAfter, processes: Set<string>): Promise<string[]> {
    return [...new Set((await responsesOf(this.#keys, asked, processes)).flat())].sort();
  }

  /**
   * Collects the statistic `asked`, such as a message rate, for every client connected to `processes`. Calls
   * `visit` with each client's key and value, so that the caller can sort the clients.
   */
  async measure(
    asked: Figure,
    visit: (key: string, value: number) => void,
    processes: Set<string>,
  ): Promise<void> {
    const sums = new Map<string, number>();
    for (const { keys: all, values } of await responsesOf(this.#figures, asked, processes))
      await systemScheduler.each(all.entries(), ([at, key]) =>
        sums.set(key, (sums.get(key) ?? 0) + (values[at] ?? 0)),
      );
    await systemScheduler.each(sums, ([key, value]) => visit(key, value));
  }

  /**
   * Returns the connection details for the given client keys in the same order, omitting disconnected
   * clients.
   */
  async rows(asked: readonly string[], processes: Set<string>): Promise<Connection[]> {
    const found = new Map<string, Connection>();
    const rows = (await responsesOf(this.#rows, [...asked], processes)).flat();
    for (const row of rows.sort((one, other) => one.connectedAt - other.connectedAt)) {
      const older = found.get(clientKey(row));
      // The same client may be reported by several worker processes. An HTTP publisher's requests are spread
      // over them, so add up its rates. An MQTT client appears twice only while it reconnects, so keep its
      // newest connection.
      const isSame = older !== undefined && row.edge === "http";
      found.set(clientKey(row), isSame ? { ...older, rates: addedRates(older.rates, row.rates) } : row);
    }
    return asked.flatMap((key) => found.get(key) ?? []);
  }

  /** Returns the edge or worker process that issued this SSE stream id. */
  ownerOfStream(id: string): string | undefined {
    return this.#sources.links.nodes().find((node) => isEdge(node) && id.startsWith(streamPrefixOf(node)));
  }

  /**
   * Disconnects a client on the given process. Returns false if the process or the client does not exist, and
   * `null` if the process does not respond.
   */
  async kickAt(process: string, name: Name): Promise<boolean | null> {
    return this.#sources.links.nodes().includes(process) && this.#kick.at(process, name);
  }

  #own(withPublishers: boolean): readonly OwnClient[] {
    const { clients, meters } = this.#sources;
    return withPublishers ? [...clients(), ...meters.httpPublishers.values()] : clients();
  }

  async #ownKeys({ after, limit, withPublishers }: KeysAfter): Promise<string[]> {
    const first = new TopN<string>(limit, compareStrings);
    const offer = (client: OwnClient): void => {
      const key = clientKey(client);
      if (key > after) first.offer(key);
    };
    await systemScheduler.each(this.#own(withPublishers), offer, RANKED_PER_CHECK);
    return first.sorted();
  }

  async #ownFigures(asked: Figure): Promise<Columns> {
    const lags = asked === "lag" ? await this.#sources.lags.ofConnections() : null;
    // Convert message and byte counts to rates, because each worker process has counted for a different
    // length of time. The factor 100 preserves two decimals when rounding.
    const scale = 100 / this.#sources.meters.seconds;
    const found: Columns = { keys: [], values: [] };
    await systemScheduler.each(this.#own(true), (client) => {
      const key = clientKey(client);
      found.keys.push(key);
      found.values.push(
        asked === "lag" ? (lags?.get(key)?.lag ?? 0) : Math.round(scale * (client.meter?.[asked] ?? 0)),
      );
    });
    return found;
  }

  async #ownRows(asked: readonly string[]): Promise<Connection[]> {
    const { clients, lags, meters } = this.#sources;
    const wanted = new Set(asked);
    // Comparing the id first saves building a key for each of the other clients.
    const ids = new Set(asked.map((key) => key.slice(0, key.lastIndexOf("\n"))));
    const isWanted = (client: OwnClient): boolean => ids.has(client.id) && wanted.has(clientKey(client));
    const subscribers = clients().filter(isWanted);
    const publishers = [...meters.httpPublishers.values()].filter(isWanted);
    const table = await lags.ofClients(subscribers);
    const { seconds } = meters;
    const rows: Connection[] = [];
    await systemScheduler.each([...subscribers, ...publishers], (client: OwnClient) => {
      const { connectedAtMs: connectedAt, subscriptions = [], ...view } = client.view();
      const lag = table.get(clientKey(client)) ?? NO_LAG;
      const rates = meters.rates(client.meter, seconds);
      rows.push({ behind: false, ...view, subscriptions: [...subscriptions], connectedAt, rates, ...lag });
    });
    return rows;
  }
}

async function responsesOf<Question, Result>(
  inquiry: NodeQuery<Question, Result>,
  question: Question,
  processes: Set<string>,
): Promise<Result[]> {
  const { responses, unanswered } = await inquiry.atAll(question, [...processes]);
  for (const process of unanswered) processes.delete(process);
  return [...responses.values()];
}
