/** Uploads messages with three MQTT clients, which differ in how many publishes they keep in flight and how they resend them. */

import { join } from "node:path";
import type { Account } from "../../lib/accounts.ts";
import { Child } from "../../lib/children.ts";
import { repositoryRoot } from "../../lib/paths.ts";
import type { Address } from "../../lib/server.ts";
import { succeeded } from "./counting.ts";
import type { Stage } from "./stage.ts";

export interface Batch {
  readonly qos: 0 | 1 | 2;
  readonly payloads: readonly string[];
}

export interface Upload {
  readonly address: Address;
  readonly account: Account;
  readonly clientId: string;
  readonly topic: string;
  readonly batches: readonly Batch[];
}

/**
 * Connects with MQTT 5 and a persistent session, publishes without waiting, and disconnects once every publish has
 * completed. It reconnects if its link breaks.
 */
export type Uploader = (stage: Stage, upload: Upload) => Promise<void>;

const SESSION_SECONDS = 3_600;

export async function withMqttJs(stage: Stage, upload: Upload): Promise<void> {
  const { address, account, clientId, topic, batches } = upload;
  const device = await stage.device(address, {
    clientId,
    username: account.name,
    password: account.password,
    protocolVersion: 5,
    clean: false,
    properties: { sessionExpiryInterval: SESSION_SECONDS },
    reconnectPeriod: 1_000,
  });
  await succeeded(
    batches.flatMap(({ qos, payloads }) => payloads.map((text) => device.publishAsync(topic, text, { qos }))),
  );
  await device.endAsync();
}

/** Paho keeps 20 publishes in flight, unless `inFlightMax` is given. */
export async function withPaho(stage: Stage, upload: Upload, inFlightMax?: number): Promise<void> {
  const script = join(repositoryRoot(), "load", "campaigns", "compatibility", "paho_device.py");
  await run(stage, "python3", [script, JSON.stringify({ ...upload, inFlightMax })]);
}

/** `mosquitto_pub` has one QoS for all its messages, so each batch needs a connection of its own. */
export async function withMosquittoPub(stage: Stage, upload: Upload): Promise<void> {
  const { address, account, clientId, topic, batches } = upload;
  const flags = [
    ...["-h", address.host, "-p", String(address.port), "-u", account.name, "-P", account.password],
    ...["-V", "5", "-i", clientId, "-c", "-x", String(SESSION_SECONDS), "-t", topic, "-l"],
  ];
  for (const { qos, payloads } of batches)
    await run(stage, "mosquitto_pub", [...flags, "-q", String(qos)], payloads);
}

async function run(
  stage: Stage,
  program: string,
  args: readonly string[],
  lines: readonly string[] = [],
): Promise<void> {
  const child = await Child.start(program, args);
  stage.defer(() => child.stop("SIGKILL"));
  for (const line of lines) child.write(line);
  child.endInput();
  const code = await child.exited;
  // The code is null if the stage has killed the program.
  if (code !== 0 && code !== null) throw new Error(`${program} ended with ${code}\n${child.tail}`);
}
