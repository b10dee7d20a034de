/**
 * Formats bridges for the `consumer` commands: the connection status, the columns in a list, and the settings
 * with certificates summarized.
 */

import { X509Certificate } from "node:crypto";
import { setTimeout as wait } from "node:timers/promises";
import type { Consumer } from "../../../clients/js/src/administration/consumer-types.ts";
import { note, noteWarning, oneLine, print } from "../base/output.ts";
import { clientOf } from "../remote/api.ts";

/**
 * How long the CLI waits for a new or changed MQTT bridge to connect before it prints the bridge's status. A
 * refused connection shows up within this time. If a firewall drops the packets, the CLI can only report that
 * there is no response yet.
 */
const WAIT_SECONDS = 5;
const POLL_MS = 100;
/** The consumer fields that do not apply to bridges, and are hidden when a bridge is shown. */
const UNUSED: ReadonlySet<string> = new Set(["body", "order", "backoffSeconds", "waitingPulls"]);

type Bridge = Consumer & Required<Pick<Consumer, "link">>;

export function hasBridgeLink(consumer: Consumer): consumer is Bridge {
  return Boolean(consumer.link);
}

/** Polls a bridge until it connects, fails, or `WAIT_SECONDS` have passed, and returns its latest state. */
export async function awaitLink(base: URL, changed: Bridge): Promise<Bridge> {
  const deadline = performance.now() + WAIT_SECONDS * 1_000;
  const { consumers } = clientOf(base);
  let bridge = changed;
  while (bridge.state === "active" && !bridge.link.connected && performance.now() < deadline) {
    await wait(POLL_MS);
    // Keep the bridge's last known state if this poll fails. Its new settings are already saved, so a failed
    // status check must not fail the CLI command.
    const now = await consumers.get(changed.name).catch(() => bridge);
    if (hasBridgeLink(now)) bridge = now;
  }
  return bridge;
}

/**
 * Prints whether an MQTT bridge is connected to its remote broker. A failed connection is not an error of the
 * CLI command: the bridge keeps retrying, and its messages wait until the remote broker is available.
 */
export async function noteLink(bridge: Bridge, isJson: boolean): Promise<void> {
  const { name, state, to, lastError } = bridge;
  const { connected, protocol, since } = bridge.link;
  const { message = "", at = 0 } = lastError ?? {};
  const show = `jangada consumer show ${name}`;
  if (state === "paused") note(`${name} is paused; jangada consumer resume ${name} connects it`);
  else if (state === "unauthorized") note(`the user of ${name} may read none of its filters; see ${show}`);
  else if (state === "down") {
    note(`${name} is not connected: ${oneLine(message)}`);
    note(`it keeps trying, and its messages wait; jangada consumer set ${name} changes its settings`);
  } else if (!connected)
    note(
      `${name} has no response from ${to} after ${WAIT_SECONDS} s; check the address and the firewall, and see ${show}`,
    );
  else {
    if (!isJson) await print(`connected over MQTT ${protocol}\n`);
    // Print the bridge's last error if it happened during the current connection. A bridge can be connected
    // and still have a problem, for example if the remote broker has rejected its subscription.
    if (at >= Number(since)) noteWarning(message);
  }
}

/**
 * Returns the extra columns that `jangada consumer ls` prints for an MQTT bridge: the remote address, whether
 * it is connected, and the number of messages received.
 */
export function bridgeColumns(bridge: Bridge): string[] {
  const link = bridge.link.connected ? "connected" : "not connected";
  return [`bridged to ${bridge.to}`, link, `received ${bridge.received}`];
}

export function shownBridge(bridge: Bridge): object {
  const shown = Object.entries(bridge).filter(([field]) => !UNUSED.has(field));
  return Object.fromEntries(
    shown.map(([field, value]) => [field, field === "ca" || field === "cert" ? summaryOf(value) : value]),
  );
}

/** Summarizes PEM text as the first certificate's subject and expiry date. Returns other values unchanged. */
function summaryOf(pem: unknown): unknown {
  const blocks = typeof pem === "string" ? pem.split("-----BEGIN CERTIFICATE-----").length - 1 : 0;
  if (blocks === 0) return pem;
  const { subject = "no name", validTo } = new X509Certificate(String(pem));
  const more = blocks > 1 ? `, and ${blocks - 1} more` : "";
  return `${subject.replaceAll("\n", ", ")}, valid until ${new Date(validTo).toISOString()}${more}`;
}
