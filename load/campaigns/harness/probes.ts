/** Checks of schedules, requests, jobs and backups that several campaigns share. Each rejects if a guarantee is violated. */

import { strict as assert } from "node:assert";
import { connectAsync, type MqttClient } from "mqtt";
import { recordsOf } from "../../lib/ask-cluster.ts";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { JSON_BODY, type Pulled } from "../../lib/consumer-api.ts";
import { askOnce, type Request } from "../../lib/http-client.ts";
import { type Ask, bodyOf, type Held, IDLE_TRANSACTION } from "../../lib/retained-api.ts";
import type { Address } from "../../lib/server.ts";
import { until } from "./campaign.ts";

const PERIOD_MS = 2_000;

export function askAt({ http }: ClusterNode): Ask {
  return (request) => askOnce(http, ...request);
}

/** Waits until the cluster accepts transactions. A new or upgraded cluster refuses them until it knows that all members support them. */
export async function waitForTransactions({ nodes, edges }: Cluster): Promise<void> {
  for (const node of [...nodes, ...edges]) {
    const isTaken = async (): Promise<boolean> => (await askAt(node)(IDLE_TRANSACTION)).status === 201;
    await until(`node ${node.id} takes transactions`, isTaken);
  }
}

async function withMqtt<Result>(
  node: ClusterNode,
  use: (client: MqttClient) => Promise<Result>,
): Promise<Result> {
  const client = await connectAsync({ ...node.mqtt, protocolVersion: 5, reconnectPeriod: 0 });
  return use(client).finally(() => client.endAsync());
}

/** Creates a consumer with `jobs` jobs. Their leases outlast the campaign. */
export async function addJobs(ask: Ask, consumer: string, topic: string, jobs: number): Promise<void> {
  const settings = JSON.stringify({ filters: [topic], ackWaitSeconds: 3_600 });
  bodyOf(await ask(["PUT", `/consumers/${consumer}`, settings, JSON_BODY]), 201);
  for (let job = 0; job < jobs; job++)
    bodyOf(await ask(["POST", `/topic/messages?topic=${topic}`, String(job)]), 201);
}

export async function takeJob(ask: Ask, consumer: string): Promise<Held> {
  const [job] = bodyOf<Pulled>(
    await ask(["POST", `/consumers/${consumer}/pull?max=1&wait=20`]),
    200,
  ).messages;
  assert(job, `the consumer ${consumer} has no job`);
  return { consumer, receipt: job.receipt };
}

function requesting(topic: string, payload: string): Request {
  return ["POST", `/topic/requests?topic=${topic}&timeout=20`, payload];
}

/** Checks that a request sent to each node and edge gets a reply from an MQTT 5 responder at the leader. */
export async function checkRequests(cluster: Cluster, topic: string): Promise<void> {
  await withMqtt(await cluster.leader(), async (responder) => {
    responder.on("message", (_, payload, { properties: { responseTopic = "", correlationData } = {} }) =>
      responder.publish(responseTopic, `to ${payload}`, {
        properties: correlationData ? { correlationData } : {},
      }),
    );
    await responder.subscribeAsync(topic, { qos: 1 });
    for (const node of [...cluster.nodes, ...cluster.edges])
      assert.deepEqual(await askAt(node)(requesting(topic, String(node.id))), {
        status: 200,
        body: `to ${node.id}`,
      });
  });
}

/** Returns the requests that create an interval schedule and a cron schedule for a topic. Each schedule publishes its own key as the payload. */
export function scheduling(topic: string): Request[] {
  const rules = {
    every: `every=${PERIOD_MS}ms`,
    cron: `cron=*/${PERIOD_MS / 1000}+*+*+*+*+*&zone=Europe/Berlin`,
  };
  return Object.entries(rules).map(([key, rule]) => [
    "POST",
    `/topic/messages?topic=${topic}&key=${key}&${rule}`,
    key,
  ]);
}

async function delayedOf(
  ask: Ask,
  topic: string,
): Promise<{ readonly key: string; readonly due: number; readonly zone?: string }[]> {
  return bodyOf<{ delayed: [] }>(await ask(["GET", `/delayed?topic=${topic}`]), 200).delayed;
}

/** Checks that the schedules have published after `sinceMs`, and never twice in one period. Then it deletes them. */
export async function checkSchedules(cluster: Cluster, topic: string, sinceMs: number): Promise<void> {
  const ask = askAt(await cluster.leader());
  const schedules = await delayedOf(ask, topic);
  assert.deepEqual(schedules.map(({ key, zone }) => [key, zone]).sort(), [
    ["cron", "Europe/Berlin"],
    ["every", undefined],
  ]);
  for (const { key, due } of schedules) {
    const times = async (): Promise<number[]> =>
      (await recordsOf(cluster, topic)).flatMap(({ payload, timestamp }) =>
        payload === key ? [new Date(timestamp).getTime()] : [],
      );
    const goesOn = async (): Promise<boolean> => (await times()).some((time) => time > sinceMs);
    await until(`the schedule "${key}" goes on`, goesOn);
    const periods = (await times()).map((time) => Math.floor((time - due) / PERIOD_MS));
    assert.deepEqual(periods, [...new Set(periods)], `the schedule "${key}" published twice in a period`);
    await ask(["DELETE", `/delayed?topic=${topic}&key=${key}`]);
  }
  assert.deepEqual(await delayedOf(ask, topic), []);
}

/** Reads a whole backup without keeping it. */
export async function drainBackup({ host, port }: Address): Promise<void> {
  const { status, body } = await fetch(`http://${host}:${port}/backup`, { method: "POST" });
  assert.equal(status, 200, `the backup got ${status}`);
  await body?.pipeTo(new WritableStream());
}
