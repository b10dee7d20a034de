/** Helpers that read a node's or an edge's status, metrics and $SYS topics. */
import type { MqttClient } from "mqtt";
import { expect } from "vitest";

export async function read({ url }: { url: string }, path: string): Promise<Record<string, unknown>> {
  const response = await fetch(url + path);
  const text = await response.text();
  expect(response.status, text).toBe(200);
  return JSON.parse(text);
}

/** Returns the values of GET /metrics by name and labels, and asserts that no series is duplicated. */
export async function seriesAt({ url }: { url: string }): Promise<Record<string, number>> {
  const text = await (await fetch(`${url}/metrics`)).text();
  const rows = [...text.matchAll(/^([^#\n].*) (\S+)$/gm)].map(([, name, value]) => [name, Number(value)]);
  const series = Object.fromEntries(rows);
  expect(Object.keys(series)).toHaveLength(rows.length);
  return series;
}

/** The latest payloads by their topics under `$SYS/broker/`, kept up to date. */
export async function sysAt(client: MqttClient): Promise<Record<string, string>> {
  const values: Record<string, string> = {};
  client.on("message", (topic, payload) => {
    if (topic.startsWith("$SYS/")) values[topic.replace("$SYS/broker/", "")] = String(payload);
  });
  await client.subscribeAsync("$SYS/#");
  return values;
}
