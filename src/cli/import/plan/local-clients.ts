/**
 * Suggests workarounds for mosquitto's local clients that a node cannot serve unchanged: clients of a Unix
 * socket, and clients that connected anonymously while all others had to authenticate.
 */
import { isLoopback } from "../../../config/hosts.ts";
import type { ConfLine, Section } from "../conf/line.ts";
import type { Conf } from "../conf/read-conf.ts";
import type { AuthPlan } from "./auth.ts";
import type { Draft } from "./draft.ts";
import type { Listener } from "./listeners.ts";

const SPARE_PORT = 1884;

export function planLocalClients(conf: Conf, taken: readonly Listener[], auth: AuthPlan, draft: Draft): void {
  for (const section of conf.listeners) {
    const [line] = section.all("listener");
    const place = line?.words[1] ?? "";
    const isSocket = line?.integer === 0;
    if (line === undefined || place === "" || !(isSocket || isLoopback(place))) continue;
    const needsCredentials = !auth.isAnonymous && allowsAnonymous(conf, section);
    if (!needsCredentials && !isSocket) continue;
    const { address, before } = relayTargetOf(conf, line, taken, draft);
    // Clear the notes (`verdicts`) that the import report has for this `listener` line so far. Advice such as
    // "use another port" would not help clients that use a Unix socket or have no credentials, so it is
    // replaced below.
    line.verdicts.length = 0;
    line.addVerdict(
      "dropped",
      needsCredentials
        ? `a node has ${isSocket ? "no Unix socket, and " : ""}the same rules for all clients, so these would need a login; to serve them as they are, ${before}run jangada user add local and jangada grant local read,write '#', and keep a mosquitto with this listener alone and the lines "connection node", "address ${address}", "topic # both 1", "notifications false", "remote_username local" and "remote_password PASSWORD"`
        : `a node has no Unix socket; let these clients connect over TCP, or ${before}keep the socket with: socat UNIX-LISTEN:${place},fork,unlink-early TCP:${address}`,
    );
  }
}

function allowsAnonymous(conf: Conf, section: Section): boolean {
  const own = conf.isPerListener ? section : conf.broker;
  const line = section.all("listener_allow_anonymous").at(-1) ?? own.all("allow_anonymous").at(-1);
  return line?.isTrue === true;
}

/**
 * Helps the import report suggest a proxy, such as socat, in place of a mosquitto listener (`line`) that
 * Jangada cannot provide. Returns the node's unencrypted MQTT `address`, to which the proxy should forward.
 * `before` is text that tells the user which settings to change first, if any.
 */
function relayTargetOf(
  conf: Conf,
  line: ConfLine,
  taken: readonly Listener[],
  { settings }: Draft,
): { readonly address: string; readonly before: string } {
  const used = [...settings.values(), ...conf.lines.map(({ integer }) => integer)];
  let spare = SPARE_PORT;
  while (used.includes(spare)) spare += 1;
  const host = String(settings.get("host"));
  const isOnLoopback =
    host === "0.0.0.0" ||
    host === "::" ||
    (settings.has("tls-cert") && !settings.has("allow-plain-mqtt") && !isLoopback(host));
  const held = taken.find((listener) => listener.line === line)?.setting;
  const hasPort = held !== "mqtt-port" && settings.get("mqtt-port") !== 0;
  const port = hasPort ? settings.get("mqtt-port") : spare;
  const changes = [
    ...(hasPort ? [] : [`mqtt-port: ${spare}`]),
    ...(held === undefined || held === "mqtt-port" ? [] : [`another ${held}`]),
  ];
  return {
    address: `${isOnLoopback ? "127.0.0.1" : host}:${port}`,
    before: changes.length === 0 ? "" : `set ${changes.join(" and ")} in the settings file, `,
  };
}
