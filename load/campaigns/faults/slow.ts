/**
 * A scenario in which a topic's subscribers stop reading, while the nodes take snapshots and apply retention. If one
 * subscriber has a persistent session, the messages are kept, so every subscriber must eventually get them all.
 * Otherwise each subscriber must get a gap event for the removed messages, and then the remaining messages in order.
 */

import { askJson, withJson } from "../../lib/ask-cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { HttpConnection, topicPath } from "../../lib/http-client.ts";
import { openSse, type SseStream } from "../../lib/sse-stream.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { until } from "../harness/campaign.ts";
import { Numbering } from "../harness/deliveries.ts";
import { countInLogs } from "../harness/edges.ts";
import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { openClient, type StrictClient } from "../harness/strict-client.ts";

const PAYLOAD_BYTES = 32 * 1024;
const BATCH = 50;
const BATCHES = 80;
const MESSAGES = BATCH * BATCHES;
/** The topic's retention limit. A persistent session's backlog may exceed it. */
const KEPT_BYTES = 4 * 1024 * 1024;
const FLAGS = [
  ...["--log-segment-bytes", "17MiB", "--message-segment-bytes", "17MiB"],
  ...["--snapshot-log-bytes", "34MiB", "--retention-bytes", "2GiB"],
];
const TRIMMED_WITHIN_MS = 40_000;
const ALL_WITHIN_MS = 60_000;

const numberIn = (payload: string): number => Number(/\d+/.exec(payload)?.[0]);

/** Subscribers of one topic that can stop and resume reading. */
class Audience {
  readonly readers: Numbering[] = [];
  readonly #streams: SseStream[] = [];
  readonly #clients: StrictClient[] = [];

  async addStream(node: ClusterNode, path: string, isEnvelope: boolean, reader: Numbering): Promise<void> {
    const stream = await openSse(node.http, `${path}/stream`, null, {
      onEvent: ({ event, data }) => {
        if (event === "gap") reader.takeGap();
        else reader.take(numberIn(isEnvelope ? (JSON.parse(data) as { payload: string }).payload : data));
      },
      onClose: () => undefined,
    });
    this.#streams.push(stream);
    this.readers.push(reader);
  }

  async addSession(node: ClusterNode, topic: string, reader: Numbering): Promise<void> {
    const onMessage = (payload: string): void => reader.take(numberIn(payload));
    const client = await openClient(node.mqtt, { clientId: reader.name, kept: true }, { onMessage });
    await client.subscribe([topic], 1);
    this.#clients.push(client);
    this.readers.push(reader);
  }

  stall(isStalled: boolean): void {
    for (const stream of this.#streams) isStalled ? stream.pause() : stream.resume();
    for (const client of this.#clients) client.stall(isStalled);
  }

  close(): void {
    for (const stream of this.#streams) stream.close();
    for (const client of this.#clients) client.disconnect();
  }
}

export function runSlow(conditions: Conditions): Promise<ScenarioReport> {
  return runCourse(conditions, runRound, { flags: FLAGS, withSessions: false });
}

async function runRound(course: Course, round: number): Promise<string> {
  const { trial, cluster } = course;
  const hasSessions = round % 2 === 1;
  const topic = `slow/${round}`;
  const leader = await cluster.leader();
  await askJson(cluster, "/topics", withJson("POST", { name: topic, retention: { bytes: KEPT_BYTES } }));
  const audience = new Audience();
  const complain = (text: string): void => trial.report("wrong_answer", `round ${round}: ${text}`);
  for (const node of cluster.nodes) {
    const reader = (kind: string): Numbering => new Numbering(`${kind}-${round}-${node.id}`, trial.report);
    await audience.addStream(node, topicPath(topic), false, reader("exact"));
    await audience.addStream(node, topicPath("slow/#"), true, reader("wildcard"));
    if (hasSessions) await audience.addSession(node, topic, reader("session"));
  }
  audience.stall(true);
  const snapshots = (): number => countInLogs([leader], "snapshot taken");
  const snapshotsBefore = snapshots();
  await publishAll(leader, topic);
  const isTrimmed = async (): Promise<boolean> =>
    (await askJson<{ messages: number }>(cluster, topicPath(topic))).messages < MESSAGES;
  if (!hasSessions) await until("retention has trimmed the topic", isTrimmed, TRIMMED_WITHIN_MS);
  await until("a snapshot is taken", () => snapshots() > snapshotsBefore, TRIMMED_WITHIN_MS);
  audience.stall(false);
  await waitUntil(() => audience.readers.every(({ last }) => last === MESSAGES - 1), ALL_WITHIN_MS);
  const gaps = audience.readers.reduce((sum, reader) => sum + reader.gaps, 0);
  for (const { name, last, missed } of audience.readers) {
    if (last !== MESSAGES - 1) complain(`${name} ends with ${last} of ${MESSAGES}`);
    if (hasSessions && missed > 0) complain(`${name} misses ${missed} that were held for a session`);
  }
  if (!hasSessions && gaps === 0) throw new Error("no subscriber missed anything: the fault did not happen");
  audience.close();
  await delay(100);
  course.figures["gapsTold"] = (course.figures["gapsTold"] ?? 0) + gaps;
  await trial.waitForAcknowledged();
  return `${audience.readers.length} readers stood still over ${MESSAGES} messages, ${gaps} gaps told`;
}

async function publishAll(node: ClusterNode, topic: string): Promise<void> {
  const connection = new HttpConnection(node.http);
  const pad = "x".repeat(PAYLOAD_BYTES);
  for (let batch = 0; batch < BATCHES; batch++) {
    const lines = Array.from(
      { length: BATCH },
      (_, at) => `${JSON.stringify(`${batch * BATCH + at} ${pad}`)}\n`,
    );
    const headers = { "content-type": "application/x-ndjson" };
    const answer = await connection.ask("POST", `${topicPath(topic)}/messages`, lines.join(""), headers);
    if (answer.status >= 300) throw new Error(`a batch was answered with ${answer.status} ${answer.body}`);
  }
  connection.close();
}
