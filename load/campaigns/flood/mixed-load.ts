/** The clients of mixed.ts and all-buffers.ts. They record which messages were acknowledged, and count the refused requests. */
import { strict as assert } from "node:assert";
import { once } from "node:events";
import { type ClientRequest, get, type IncomingMessage } from "node:http";
import type { Cluster } from "../../lib/cluster.ts";
import { askOnce, HttpConnection, readHistory, topicPath } from "../../lib/http-client.ts";
import { letters } from "../../lib/noise.ts";
import type { Address } from "../../lib/server.ts";
import { messageOf, PATIENCE_MS, until } from "../harness/campaign.ts";

const CARS = 4_000;
const CARS_PER_REQUEST = 500;
const BATCH_LINES = 1_000;
const IMPORTED_READINGS = 10_000;
const FIRST_READING_MS = 1.6e12;
const MINUTE_MS = 60_000;
/** Three lines of this length come close to the largest chart that a node with 256 MiB serves. */
const CHART_POINTS = 8_000;
const LINE = letters(4_000);
export const PICTURE_BYTES = 500_000;
const PICTURE = letters(PICTURE_BYTES);
const JSON_TYPE = { "content-type": "application/json" };
/** Serving thousands of streams takes minutes on a busy machine. */
const STREAMS_PATIENCE_MS = 5 * PATIENCE_MS;

const times = <Item>(length: number, item: (index: number) => Item): Item[] =>
  Array.from({ length }, (_, index) => item(index));

interface LiveMap {
  readonly request: ClientRequest;
  /** The end of the received data. The streams carry too much to parse all of it. */
  tail: string;
}

export class MixedLoad {
  /** The number of refusals by their reason. */
  readonly refusals = new Map<string, number>();
  readonly maps = new Set<LiveMap>();
  /** The event ids of the pictures from `sendPicture`. */
  readonly pictureIds: string[] = [];
  /** The labels of the acknowledged messages by topic. A payload is its label, a space and a filler. */
  readonly #acknowledged = { batches: new Set<string>(), pictures: new Set<string>() };
  readonly #importedTopics: string[] = [];
  #serial = 0;
  #lastMove = "";

  get acknowledged(): string {
    const { batches, pictures } = this.#acknowledged;
    return `${batches.size} lines, ${pictures.size} pictures, ${this.#importedTopics.length} imports`;
  }

  /** Opens a `latest` stream of all cars, with a filter set that no other stream has. */
  async openMap({ host, port }: Address, query = ""): Promise<boolean> {
    const path = `/stream?topic=cars/%2B&topic=users/${this.#serial++}&latest=10s${query}`;
    const request = get({ host, port, path, agent: false });
    const [response] = (await once(request, "response")) as [IncomingMessage];
    request.on("error", () => undefined);
    if (response.statusCode !== 200) {
      request.destroy();
      assert([503, 507].includes(response.statusCode ?? 0), `a stream got ${response.statusCode}`);
      this.#refused(`stream ${response.statusCode}`);
      return false;
    }
    const map: LiveMap = { request, tail: "" };
    this.maps.add(map);
    response.on("data", (data: Buffer) => {
      map.tail = (map.tail + data.subarray(-2_000).toString("latin1")).slice(-2_000);
    });
    response.once("close", () => {
      if (this.maps.delete(map)) this.#refused("stream closed");
    });
    return true;
  }

  /** Replaces a map that the node has closed, as a page would, if fewer than `count` are open. */
  async reopenMap(node: Address, count: number): Promise<boolean> {
    return this.maps.size >= count || (await this.openMap(node, "&from=earliest"));
  }

  closeMaps(): void {
    for (const { request } of this.maps) request.destroy();
    this.maps.clear();
  }

  /** Publishes once for each car, and repeats what is refused. */
  async moveCars(node: Address): Promise<void> {
    const move = this.#serial++;
    for (let first = 0; first < CARS; first += CARS_PER_REQUEST) {
      const publish = times(CARS_PER_REQUEST, (at) => ({
        topic: `cars/${first + at}`,
        payload: `move-${move}-${first + at}`,
      }));
      const body = JSON.stringify({ publish });
      await until(
        "the cars have moved",
        async () => (await this.#post(node, "/transactions", body)) !== null,
      );
    }
    this.#lastMove = `move-${move}-${CARS - 1}`;
  }

  get areMapsCurrent(): boolean {
    return [...this.maps].every(({ tail }) => tail.includes(this.#lastMove));
  }

  /** Sends a batch of 4 MB, and returns whether all of it was accepted. */
  async sendBatch(node: Address): Promise<boolean> {
    const batch = this.#serial++;
    const lines = times(BATCH_LINES, (at) => `{"message":{"payload":"${batch}.${at} ${LINE}"}}`);
    const text = await this.#post(
      node,
      "/topics/batches/records?separate=true",
      Buffer.from(lines.join("\n")),
    );
    if (text === null) return false;
    const { results } = JSON.parse(text) as { results: { id?: string }[] };
    const labels = results.flatMap(({ id }, at) => (id === undefined ? [] : `${batch}.${at}`));
    for (const label of labels) this.#acknowledged.batches.add(label);
    if (labels.length < BATCH_LINES) this.#refused("part of a batch");
    return labels.length === BATCH_LINES;
  }

  sendPicture(node: Address): Promise<boolean> {
    return this.sendPictureWith(async (payload) => {
      const text = await this.#post(node, "/topics/pictures/messages", payload, {});
      if (text !== null) this.pictureIds.push((JSON.parse(text) as { id: string }).id);
      return text !== null;
    });
  }

  /** Calls `send`, which publishes a new picture to the topic `pictures` and returns whether it was acknowledged. */
  async sendPictureWith(send: (payload: Buffer) => Promise<boolean>): Promise<boolean> {
    const label = String(this.#serial++);
    const isAcknowledged = await send(Buffer.from(`${label} ${PICTURE}`));
    if (isAcknowledged) this.#acknowledged.pictures.add(label);
    return isAcknowledged;
  }

  /** The path of a chart of the first three imports. */
  get chartPath(): string {
    const topics = this.#importedTopics.slice(0, 3).map((topic) => `topic=${topic}`);
    const range = `since=${FIRST_READING_MS}&before=${FIRST_READING_MS + CHART_POINTS * MINUTE_MS}`;
    return `/series?${topics.join("&")}&field=watts&step=1m&${range}`;
  }

  async importReadings(node: Address): Promise<boolean> {
    const topic = `meters/${this.#serial++}`;
    const readings = times(IMPORTED_READINGS, (at) => ({
      time: FIRST_READING_MS + at * MINUTE_MS,
      value: { watts: at },
    }));
    const text = await this.#post(node, `${topicPath(topic)}/imported`, JSON.stringify({ readings }));
    if (text !== null) this.#importedTopics.push(topic);
    return text !== null;
  }

  /** Throws unless the node has everything that was acknowledged. */
  async assertStored(node: Address): Promise<void> {
    for (const [topic, labels] of Object.entries(this.#acknowledged)) {
      const missing = new Set(labels);
      const connection = new HttpConnection(node);
      await readHistory(connection, topic, ({ payload = "" }) => {
        const [label = "", filler] = payload.split(" ");
        if (filler === LINE || filler === PICTURE) missing.delete(label);
      }).finally(() => connection.close());
      assert(missing.size === 0, `${missing.size} acknowledged messages of ${topic} are missing`);
    }
    const { body } = await askOnce(node, "GET", "/imported?limit=1000");
    const { topics } = JSON.parse(body) as { topics: { topic: string; readings: number }[] };
    for (const name of this.#importedTopics)
      assert(
        topics.find(({ topic }) => topic === name)?.readings === IMPORTED_READINGS,
        `${name} lacks readings`,
      );
  }

  /** Returns the response's body, or `null` if the node had no capacity for the request. */
  async #post(
    node: Address,
    path: string,
    body: string | Buffer,
    headers: Record<string, string> = JSON_TYPE,
  ): Promise<string | null> {
    const connection = new HttpConnection(node, PATIENCE_MS);
    // A node closes the connection soon after refusing an upload, which the client may notice first.
    const response = await connection.ask("POST", path, body, headers).catch(messageOf);
    connection.close();
    if (typeof response === "string") this.#refused(response);
    else if (response.status < 300) return response.body;
    else {
      assert([503, 504, 507].includes(response.status), `${path} got ${response.status} ${response.body}`);
      this.#refused((JSON.parse(response.body) as { code: string }).code);
    }
    return null;
  }

  #refused(reason: string): void {
    this.refusals.set(reason, (this.refusals.get(reason) ?? 0) + 1);
  }
}

/** Throws unless every member runs, accepts each kind of work, and has everything that was acknowledged. */
export async function assertRecovered(cluster: Cluster, load: MixedLoad): Promise<void> {
  await until("every open stream has the last move", () => load.areMapsCurrent, STREAMS_PATIENCE_MS);
  load.closeMaps();
  assert(cluster.running.length === cluster.nodes.length, "a member has ended");
  for (const { id, http } of cluster.nodes)
    for (const work of ["openMap", "sendBatch", "sendPicture", "importReadings"] as const)
      await until(`${work} succeeds at node ${id}`, () => load[work](http));
  assert.equal(await cluster.waitUntilEqual(PATIENCE_MS), null);
  for (const { http } of cluster.nodes) await load.assertStored(http);
}
