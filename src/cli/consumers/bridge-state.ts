/** What the commands say about a bridge: whether its link came up, its row in a list, and its settings without pages of PEM. */

import { X509Certificate } from "node:crypto";
import { setTimeout as wait } from "node:timers/promises";
import type { Consumer } from "../../../clients/js/src/consumer-types.js";
import { note, noteWarning, oneLine, print } from "../base/output.js";
import { clientOf } from "../remote/api.js";

/** A refusal comes sooner. A firewall that drops the packets takes longer, and the command does not wait for that. */
const WAIT_SECONDS = 5;
const POLL_MS = 100;
/** A bridge has no use for these. */
const UNUSED: ReadonlySet<string> = new Set(["body", "order", "backoffSeconds", "waitingPulls"]);

type Bridge = Consumer & Required<Pick<Consumer, "link">>;

export function isBridge(consumer: Consumer): consumer is Bridge {
  return Boolean(consumer.link);
}

/** The bridge once its link is up or has failed, or after a few seconds. */
export async function awaitLink(base: URL, changed: Bridge): Promise<Bridge> {
  const deadline = performance.now() + WAIT_SECONDS * 1_000;
  const { consumers } = clientOf(base);
  let bridge = changed;
  while (bridge.state === "active" && !bridge.link.connected && performance.now() < deadline) {
    await wait(POLL_MS);
    // The change is made, so a failure to look at it must not fail the command.
    const now = await consumers.get(changed.name).catch(() => bridge);
    if (isBridge(now)) bridge = now;
  }
  return bridge;
}

/** A link that is not up is no failure of the command: the other broker may start later, and the messages wait for it. */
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
      `${name} has no answer from ${to} after ${WAIT_SECONDS} s; check the address and the firewall, and see ${show}`,
    );
  else {
    if (!isJson) await print(`connected over MQTT ${protocol}\n`);
    // A subscription that was refused leaves the link up.
    if (at >= Number(since)) noteWarning(message);
  }
}

/** In `consumer ls`, after the filters that go out. */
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

/** The first certificate's name and end. */
function summaryOf(pem: unknown): unknown {
  const blocks = typeof pem === "string" ? pem.split("-----BEGIN CERTIFICATE-----").length - 1 : 0;
  if (blocks === 0) return pem;
  const { subject = "no name", validTo } = new X509Certificate(String(pem));
  const more = blocks > 1 ? `, and ${blocks - 1} more` : "";
  return `${subject.replaceAll("\n", ", ")}, valid until ${new Date(validTo).toISOString()}${more}`;
}
