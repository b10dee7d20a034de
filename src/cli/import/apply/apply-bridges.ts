/**
 * Creates the imported bridges. They stay paused while mosquitto runs: two brokers with the same client id
 * would keep disconnecting each other at the remote broker, and each would receive only some of the messages.
 */

import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type { Consumer } from "../../../../clients/js/src/administration/consumer-types.ts";
import { hasCode, JangadaError } from "../../../../clients/js/src/base/errors.ts";
import type { BridgeMapping } from "../../../../clients/js/src/wire.ts";
import { noteWarning } from "../../base/output.ts";
import type { PlannedBridge } from "../plan/bridges.ts";
import type { ImportRun } from "./run.ts";

const LINK_WAIT = { looks: 50, everyMs: 100 } as const;
/** The bridge fields that a node masks as `***` in its responses. */
const SECRETS = ["password", "key"];
/**
 * The defaults for bridge settings that mosquitto.conf omits. A repeated import compares the existing bridge
 * with them, to notice that a setting has been deleted from the file since the last import.
 */
const UNSET = {
  fallbacks: [],
  cleanSession: false,
  outgoingRetain: true,
  notifications: "off",
  notificationTopic: null,
  roundRobin: true,
} as const;

export function findConsumer({ consumers }: ImportRun, name: string): Promise<Consumer | undefined> {
  return consumers.get(name).catch((failure: unknown) => {
    if (hasCode(failure, "consumer_not_found")) return undefined;
    throw failure;
  });
}

/**
 * Returns whether an MQTT bridge is paused and has never sent (`done`) or received a message. The mosquitto
 * import may create bridges paused, and start them in a later run. It uses this test to recognize them, so
 * that it does not start a previously working bridge that the user has paused.
 */
export function isWaiting({ paused, done, received = 0, to }: Consumer): boolean {
  return paused && Boolean(to) && done + received === 0;
}

function differingFields({ body }: PlannedBridge, present: Consumer): readonly string[] {
  const plain = (field: string, value: unknown): unknown => {
    if (SECRETS.includes(field)) return Boolean(value);
    if (field !== "mappings" || !Array.isArray(value))
      return typeof value === "string" ? value.trim() : value;
    return value.map((one: BridgeMapping) => [
      one.pattern,
      one.direction,
      one.localPrefix || "",
      one.prefix || "",
      one.outage ?? "",
    ]);
  };
  const unset = Object.entries(UNSET).filter(([field]) => field in present);
  const wanted: Readonly<Record<string, unknown>> = { ...Object.fromEntries(unset), ...body };
  return Object.keys(wanted).filter(
    (field) =>
      !isDeepStrictEqual(plain(field, wanted[field]), plain(field, present[field as keyof Consumer])),
  );
}

/**
 * Creates or updates the MQTT bridges from mosquitto.conf on the Jangada node. Pass `waits` as true if
 * mosquitto may still be running: new bridges are then created paused, so that the two brokers do not connect
 * with the same client id. Returns whether any imported bridge is still waiting to be started.
 */
export async function applyBridges(
  run: ImportRun,
  bridges: readonly PlannedBridge[],
  waits: boolean,
): Promise<boolean> {
  const started = new Map<string, boolean>();
  let isAnyWaiting = false;
  for (const bridge of bridges) {
    try {
      const present = await findConsumer(run, bridge.name);
      const outcome = await applyBridge(run, bridge, present, waits);
      if (outcome === "started" && !run.isDry) started.set(bridge.name, present === undefined);
      isAnyWaiting ||= outcome === "waiting";
    } catch (failure) {
      if (!(failure instanceof JangadaError) || failure.mayBeDone || failure.code === "unreachable")
        throw failure;
      run.fail(`${failure.code}: the node refuses the bridge of ${bridge.line.place}: ${failure.message}`);
    }
  }
  await Promise.all([...started].map(([name, isFresh]) => reportLink(run, name, isFresh)));
  return isAnyWaiting;
}

async function applyBridge(
  run: ImportRun,
  bridge: PlannedBridge,
  present: Consumer | undefined,
  waits: boolean,
): Promise<"started" | "waiting" | "left"> {
  const { name, body } = bridge;
  if (present === undefined) {
    if (!run.isDry) await (waits ? makePaused(run, bridge) : run.consumers.set(name, body));
    await run.did(
      `${run.isDry ? "would make" : "made"} the bridge ${name} to ${body.to}${waits ? ", paused" : ""}`,
    );
    return waits ? "waiting" : "started";
  }
  const isReplaced = await update(run, bridge, present);
  if (!isWaiting(present)) return isReplaced && !present.paused ? "started" : "left";
  if (waits) return "waiting";
  if (!run.isDry) await run.consumers.change(name, { paused: false });
  await run.did(`${run.isDry ? "would start" : "started"} the bridge ${name}`);
  return "started";
}

async function update(run: ImportRun, bridge: PlannedBridge, present: Consumer): Promise<boolean> {
  const { name, body } = bridge;
  const fields = differingFields(bridge, present);
  if (!run.replaces) {
    if (fields.length > 0)
      noteWarning(
        `the node's consumer ${name} stays, though it differs from ${bridge.line.place} in ${fields.join(", ")}; --replace takes mosquitto's`,
      );
    return false;
  }
  // Skip the update if none of the bridge's `fields` differ and it has no password or key. The node never
  // reveals those secrets, so there is no way to tell whether they have changed.
  if (fields.length === 0 && !SECRETS.some((field) => field in body)) return false;
  if (!run.isDry) await run.consumers.set(name, body);
  await run.did(`${run.isDry ? "would give" : "gave"} the bridge ${name} mosquitto's settings`);
  return true;
}

/**
 * Creates an MQTT bridge in the paused state, without letting it connect. A bridge connects as soon as it has
 * a remote address. This function therefore creates a placeholder without an address, pauses it, and only
 * then applies the real settings.
 */
async function makePaused(run: ImportRun, { name, body }: PlannedBridge): Promise<void> {
  await run.consumers.set(name, { filters: [`jangada-import/${name}`] });
  try {
    await run.consumers.change(name, { paused: true });
    await run.consumers.set(name, body);
  } catch (failure) {
    await run.consumers.delete(name).catch(() => undefined);
    throw failure;
  }
}

/**
 * Waits briefly for the imported bridge `name` to connect, and prints the outcome, so that the user learns of
 * a wrong address, password or certificate. `isFresh` is true if the bridge was just created, and false if it
 * already existed.
 */
async function reportLink(run: ImportRun, name: string, isFresh: boolean): Promise<void> {
  // An existing bridge may still show a connection error caused by its old settings. Read its status now,
  // just after the update, so that the loop below can tell that old error from a new one.
  const before = isFresh ? undefined : await findConsumer(run, name);
  for (let look = 0; look < LINK_WAIT.looks; look += 1) {
    const { link, lastError } = (await findConsumer(run, name)) ?? {};
    if (link?.connected) return await run.say(`the bridge ${name} is connected`);
    // Ignore a connection error that the bridge already had before its settings were updated, until the wait
    // is over. If it is still there then, report it: an error that simply repeats keeps its old timestamp
    // (`at`).
    const isNew = lastError?.at !== before?.lastError?.at || look === LINK_WAIT.looks - 1;
    if (lastError && isNew)
      return noteWarning(
        `the bridge ${name} is down, and keeps trying: ${lastError.message}. Correct mosquitto.conf and import with --replace, or use jangada consumer set ${name}`,
      );
    await delay(LINK_WAIT.everyMs);
  }
  noteWarning(`the bridge ${name} is not connected yet; jangada consumer show ${name} tells how it goes on`);
}
