/** Ordinary programs that could be affected by changes of defaults and behaviour. */

import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { JangadaError } from "../../../../clients/js/src/index.ts";
import { askOnce } from "../../../lib/http-client.ts";
import { ShiftedClock } from "../../../lib/shifted-clock.ts";
import { freePort, waitUntil } from "../../../lib/support.ts";
import { stored, succeeded, times } from "../counting.ts";
import { type Program, RETENTION_PASS_MS, type Stage, TIMEOUT_MS, urlOf } from "../stage.ts";
import { bad, type Count, good } from "../verdict.ts";

export const DEFAULTS: Readonly<Record<string, Program>> = {
  "large-payloads": largePayloads,
  "lasting-history": lastingHistory,
  "expiring-history": expiringHistory,
  "joining-member": joiningMember,
  "filtered-chart": filteredChart,
  "forwarded-json": forwardedJson,
  "retain-parameters": retainParameters,
  "crash-without-sync": crashWithoutSync,
  "error-codes": errorCodes,
};

/** Files of up to each release's size limit go from HTTP to an MQTT subscriber. */
async function largePayloads(stage: Stage): Promise<Count[]> {
  const { http, mqtt } = await stage.node();
  const client = stage.client(http);
  const device = await stage.device(mqtt);
  let delivered = 0;
  device.on("message", () => delivered++);
  await device.subscribeAsync("files", { qos: 1 });
  const sizes = [100, 2 ** 20, 2 ** 21, 2 ** 21 + 1, 100];
  const accepted = await succeeded(sizes.map((bytes) => client.publish("files", randomBytes(bytes))));
  await waitUntil(() => delivered >= accepted, TIMEOUT_MS);
  return [good("delivered, of 5", delivered)];
}

/** A meter's readings are still wanted on the next day. */
async function lastingHistory(stage: Stage): Promise<Count[]> {
  return [good("readings kept, of 48", await keptAfterADay(stage), { required: 48 })];
}

/** A tracker relies on the deletion of its positions after a day, so it sets an age limit. */
async function expiringHistory(stage: Stage): Promise<Count[]> {
  return [
    bad("positions kept, of 48", await keptAfterADay(stage, "--retention-age", "24h"), { required: 0 }),
  ];
}

/** Stores 48 messages, and counts those that the node has when it starts again 26 hours later. */
async function keptAfterADay(stage: Stage, ...flags: string[]): Promise<number> {
  const clock = new ShiftedClock(stage.directory);
  const options = { flags, launcher: clock.launcher };
  const { http, child } = await stage.node(options);
  await stage.client(http).publishBatch("readings", times(48, String));
  await child.stop("SIGTERM");
  clock.advance(26);
  const client = stage.client((await stage.node(options)).http);
  await waitUntil(async () => (await stored(client, "readings")) === 0, 2 * RETENTION_PASS_MS, 200);
  return await stored(client, "readings");
}

/** Two members join a node with a short retention, in order to keep a longer history. */
async function joiningMember(stage: Stage): Promise<Count[]> {
  const peerFlags = async (): Promise<string[]> => ["--peer-port", String(await freePort())];
  const first = await stage.node({ flags: [...(await peerFlags()), "--retention-age", "1h"] });
  await stage.client(first.http).publish("readings", "21");
  const hoursKept = async (id: string, ...own: string[]): Promise<number> => {
    const flags = [...(await peerFlags()), "--node-id", id, "--join", urlOf(first.http), "--learner", ...own];
    const { http } = await stage.node({ dataDir: join(stage.directory, id), flags });
    const { retentionInForce } = await stage.client(http).topics.get("readings");
    return Number(retentionInForce?.ageMs) / 3_600_000;
  };
  return [
    good("hours of retention if set to 24", await hoursKept("2", "--retention-age", "24h")),
    good("hours of retention if not set", await hoursKept("3")),
  ];
}

/** Several dashboards refresh a chart while readings arrive. The chart has a filter, so the node cannot use its stored summaries. */
async function filteredChart(stage: Stage): Promise<Count[]> {
  const client = stage.client((await stage.node()).http);
  let correct = 0;
  for (let round = 1; round <= 3; round++) {
    await client.publishBatch(
      "boiler",
      times(10_000, (index) => ({ celsius: index % 100 })),
    );
    const chart = async (): Promise<void> => {
      const { points } = await client.series("boiler", {
        field: "celsius",
        where: "celsius < 80",
        since: "1h",
      });
      if (points.reduce((sum, { count }) => sum + count, 0) === round * 8_000) correct += 1;
    };
    await succeeded(times(10, chart));
  }
  return [good("correct charts, of 30", correct)];
}

/** An audit service republishes the messages that it reads, as JSON. */
async function forwardedJson(stage: Stage): Promise<Count[]> {
  const client = stage.client((await stage.node()).http);
  await client.publish("orders", "tea", { expiresSeconds: 600, userProperties: [["shop", "7"]] });
  await client.publish("orders", randomBytes(2 ** 20));
  let intact = 0;
  let withPayload = 0;
  for await (const message of client.history("orders")) {
    await client.publish("audit", JSON.stringify(message), { retain: true });
    const copy = (await client.retained("audit"))?.json() as object;
    const fields: object = JSON.parse(JSON.stringify({ ...message }));
    if (isDeepStrictEqual({ ...copy, ...fields }, copy)) intact += 1;
    if ("payload" in copy || "payloadBase64" in copy) withPayload += 1;
  }
  return [good("copies with all fields, of 2", intact), good("copies with the payload, of 2", withPayload)];
}

/** A script uses the same query string for publishing and for streaming, so each request also has a parameter meant for the other. */
async function retainParameters(stage: Stage): Promise<Count[]> {
  const { http } = await stage.node();
  const client = stage.client(http);
  const queries = ["retain=true&retained=true", "retain=true&retained=false", "retain=false&retained=true"];
  let asAsked = 0;
  let opened = 0;
  for (const [index, query] of queries.entries()) {
    const { status } = await askOnce(http, "POST", `/topics/lamp-${index}/messages?${query}`, "on");
    const isRetained = (await client.retained(`lamp-${index}`)) !== undefined;
    if (status < 300 && isRetained === query.includes("retain=true")) asAsked += 1;
    const stream = await fetch(`${urlOf(http)}/stream?topic=lamp-${index}&${query}`);
    if (stream.ok) opened += 1;
    await stream.body?.cancel();
  }
  return [good("stored as retain says, of 3", asAsked), good("streams opened, of 3", opened)];
}

/** A node with `--durability os` is killed. A program then reuses an event id, a version and a job receipt from before the crash. */
async function crashWithoutSync(stage: Stage): Promise<Count[]> {
  const options = { flags: ["--durability", "os"], httpPort: await freePort() };
  const { http, child } = await stage.node(options);
  const client = stage.client(http);
  await client.consumers.set("mail", { filters: ["mail"] });
  const { id } = await client.publish("mail", "first", { retain: true, idempotencyKey: "first" });
  let acknowledged = 0;
  for await (const job of client.consume("mail")) {
    await child.stop("SIGKILL");
    await stage.node(options);
    if (await job.done()) acknowledged += 1;
    break;
  }
  const retry = await client.publish("mail", "first", { retain: true, idempotencyKey: "first" });
  const updated = await succeeded([client.publish("mail", "second", { retain: true, ifVersion: id })]);
  let resumed = 0;
  for await (const message of client.history("mail", { after: id }))
    if (message.text() === "second") resumed += 1;
  return [
    good("retries that get the old id, of 1", Number(retry.id === id)),
    good("updates of the old version, of 1", updated),
    good("read after the old id, of 1", resumed),
    // After a power cut, which looks like a kill, an old receipt could acknowledge another job.
    bad("old receipts accepted, of 1", acknowledged, { required: 0 }),
  ];
}

/** A program handles refusals by their codes, since their texts may change. */
async function errorCodes(stage: Stage): Promise<Count[]> {
  const client = stage.client((await stage.node({ flags: ["--max-payload-bytes", "1KiB"] })).http);
  await client.publish("seat", "taken", { retain: true });
  const refusals = Object.entries({
    topic_not_found: () => client.topics.get("missing"),
    topic_exists: () => client.topics.create("seat"),
    consumer_not_found: () => client.consumers.get("missing"),
    invalid_topic: () => client.publish("seat/#", "mine"),
    payload_too_large: () => client.publish("seat", randomBytes(2_000)),
    precondition_failed: () => client.publish("seat", "mine", { retain: true, ifVersion: null }),
  });
  let expected = 0;
  for (const [code, call] of refusals)
    if ((await call().catch((error: JangadaError) => error.code)) === code) expected += 1;
  return [
    good("refused with the known code, of 6", expected),
    bad("stored although refused", (await stored(client, "seat")) - 1),
  ];
}
