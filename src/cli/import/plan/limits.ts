/** Converts mosquitto's limits and log level to node settings. */

import { formatExactBytes } from "../../../../common/units.ts";
import { SETTINGS } from "../../../config/settings.ts";
import type { Conf } from "../conf/read-conf.ts";
import type { Draft } from "./draft.ts";
import type { Listener } from "./listeners.ts";

/**
 * The largest value that the setting `max-payload-bytes` accepts. This constant and the next three duplicate
 * limits in config/settings.ts, and must be changed together with them.
 */
const PAYLOAD_BYTES_MAX = 8 * 1024 * 1024;
const CONNECTIONS_MAX = 1_000_000;
const KEEP_ALIVE_SECONDS_MAX = 65_535;
const EXPIRY_SECONDS_MAX = 0xffff_ffff;
const DAY = 86_400;
/** The number of seconds in each of mosquitto's duration units. Note that `m` is a month. */
const SECONDS: Readonly<Record<string, number>> = {
  s: 1,
  h: 3_600,
  d: DAY,
  w: 7 * DAY,
  m: 30 * DAY,
  y: 365 * DAY,
};

export function planLimits(conf: Conf, listeners: readonly Listener[], draft: Draft): void {
  takePayload(conf, draft);
  takeConnections(conf, listeners, draft);
  takeTimes(conf, draft);
  takeLogLevel(conf, draft);
}

function takePayload({ broker }: Conf, draft: Draft): void {
  const lines = ["message_size_limit", "max_packet_size"].flatMap((option) => broker.get(option) ?? []);
  const asked = Math.min(...lines.map(({ integer }) => (integer > 0 ? integer : Number.POSITIVE_INFINITY)));
  const bytes = Math.min(asked, PAYLOAD_BYTES_MAX);
  draft.set(
    "max-payload-bytes",
    bytes === PAYLOAD_BYTES_MAX ? formatExactBytes(bytes).replace(" ", "") : bytes,
  );
  for (const line of lines) {
    if (asked > bytes)
      line.addVerdict("differs", `a payload has at most ${formatExactBytes(bytes)} here; split larger ones`);
    else
      line.addVerdict(
        "carried",
        `max-payload-bytes: ${bytes}${line.option === "max_packet_size" ? ", which counts the payload alone" : ""}`,
      );
  }
}

function takeConnections({ broker }: Conf, listeners: readonly Listener[], draft: Draft): void {
  const own = listeners.map(({ section }) => section.get("max_connections"));
  const global = ["global_max_connections", "global_max_clients"].map((option) => broker.get(option));
  const limitOf = (line: (typeof own)[number]): number =>
    line !== undefined && line.integer > 0 ? line.integer : Number.POSITIVE_INFINITY;
  const sum = own.reduce((total, line) => total + limitOf(line), 0) || Number.POSITIVE_INFINITY;
  const limit = Math.min(sum, ...global.map(limitOf));
  for (const line of [...own, ...global].flatMap((one) => one ?? [])) {
    if (Number.isFinite(limit)) draft.set("max-connections", Math.min(limit, CONNECTIONS_MAX), line);
    else
      line.addVerdict(
        "differs",
        `a node has one limit for all its MQTT ports, ${SETTINGS.connectionsMax.defaultValue} by default; set max-connections for another`,
      );
  }
}

function takeTimes({ broker }: Conf, draft: Draft): void {
  const keepAlive = broker.get("max_keepalive");
  if (keepAlive !== undefined && keepAlive.integer > 0)
    draft.set("max-keep-alive", `${Math.min(keepAlive.integer, KEEP_ALIVE_SECONDS_MAX)}s`, keepAlive);
  else keepAlive?.addVerdict("unneeded", "a node allows any keep-alive by default");
  const sys = broker.get("sys_interval");
  if (sys !== undefined) draft.set("sys-interval", `${Math.max(sys.integer, 0)}s`, sys);
  const expiry = broker.get("persistent_client_expiration");
  const seconds = (expiry?.integer ?? 0) * (SECONDS[expiry?.word.at(-1) ?? ""] ?? 0);
  const capped = Math.min(seconds, EXPIRY_SECONDS_MAX);
  if (seconds <= 0)
    expiry?.addVerdict("failed", "the value must be a number with h, d, w, m or y, such as 14d");
  else draft.set("max-session-expiry", capped % DAY === 0 ? `${capped / DAY}d` : `${capped}s`, expiry);
}

/** Each log level with the mosquitto `log_type` values that map to it, most verbose first. */
const LEVELS = [
  ["debug", /^(debug|all)$/],
  ["info", /^(information|notice|subscribe|unsubscribe|websockets|internal)$/],
  ["warn", /^warning$/],
  ["error", /^error$/],
  ["silent", /^none$/],
] as const;

function takeLogLevel({ broker }: Conf, draft: Draft): void {
  const lines = broker.all("log_type");
  const [level = "info"] = LEVELS.find(([, types]) => lines.some(({ word }) => types.test(word))) ?? [];
  for (const line of lines) draft.set("log-level", level, line);
}
