/**
 * Defines the flags for MQTT bridges, and converts them to consumer settings. The CLI reads the files that
 * the flags name, and sends their contents to the node.
 */

import * as z from "zod";
import type { ConsumerSettings } from "../../../clients/js/src/administration/consumer-types.ts";
import { ConfigError } from "../../base/errors.ts";
import { decodeText } from "../../config/encoding.ts";
import { oneOf, path, printable, type SettingKind, seconds, text, toggle } from "../../config/kinds.ts";
import type { TlsFile } from "../../services/security/certificate-files.ts";
import { type Given, repeatable } from "../base/command.ts";

/** Imports the readers of certificates on demand, because loading TLS would slow the start of every client command. */
const certificateFiles = () => import("../../services/security/certificate-files.ts");

export function isBridgeAddress(address: string | undefined): boolean {
  return address !== undefined && /^\s*(?!https?:)[a-z][a-z\d+.-]*:\/\//i.test(address);
}

const DIRECTIONS = ["out", "in", "both"] as const;

/**
 * Parses a `--map` value of the form `PATTERN DIRECTION LOCAL REMOTE`. A word that is empty or contains
 * spaces must be in double quotes.
 */
function mappingOf(written: unknown): unknown {
  const found = [...String(written).matchAll(/"([^"]*)"|\S+/g)];
  const [pattern, way = "out", ...rest] = found.map(([word, quoted]) => quoted ?? word);
  const [, direction = way, outage] = /^(.*):(drop|keep)$/.exec(way) ?? [];
  // Skip the QoS digit in a mapping copied from mosquitto.conf, such as the 1 in
  // `sensors/# out 1 local/ remote/`.
  const prefixes = rest.length % 2 === 1 && /^[012]$/.test(rest[0] ?? "") ? rest.slice(1) : rest;
  if (prefixes.length !== 0 && prefixes.length !== 2) return undefined;
  return {
    pattern,
    direction,
    localPrefix: prefixes[0],
    prefix: prefixes[1],
    ...(outage !== undefined && { outage }),
  };
}

function mapping(): SettingKind<object> {
  const expected = `'PATTERN out|in|both LOCAL REMOTE', with both prefixes or none, and "" for an empty one`;
  const error = { error: `must be ${expected}` };
  const prefix = z.string().optional();
  const fields = {
    pattern: z.string(error),
    direction: z.enum(DIRECTIONS, error),
    localPrefix: prefix,
    prefix,
    outage: z.enum(["drop", "keep"]).optional(),
  };
  return {
    placeholder: "MAPPING",
    expected,
    schema: z.preprocess(mappingOf, z.object(fields, error)),
    format: String,
  };
}

export const bridgeSettings = {
  prefix: { kind: printable("PREFIX"), help: "bridge: the topic prefix on the remote broker" },
  "local-prefix": {
    kind: printable("PREFIX"),
    help: "bridge: the topic prefix on this cluster, which replaces --prefix in local topic names",
  },
  in: repeatable(
    text("FILTER"),
    "bridge: receive these topics from the remote broker; write the filter with local topic names; may be repeated",
  ),
  map: repeatable(
    mapping(),
    "bridge: a topic mapping with its own direction and prefixes, written 'PATTERN out|in|both LOCAL REMOTE'; append :drop to the direction to drop its messages during an outage, or :keep to queue outgoing messages despite --clean-session; may be repeated",
  ),
  "client-id": {
    kind: printable("ID"),
    help: "bridge: the client id on the remote broker (default: jangada-CONSUMER- followed by 8 random digits)",
  },
  "remote-user": { kind: printable("USER"), help: "bridge: the user name for the remote broker" },
  "remote-password-file": {
    kind: path("FILE"),
    help: "bridge: the file that contains the password of --remote-user",
  },
  "remote-ca": { kind: path("FILE"), help: "bridge: trust this CA instead of the public ones" },
  "remote-cert": {
    kind: path("FILE"),
    help: "bridge: authenticate to the remote broker with this client certificate (mTLS)",
  },
  "remote-key": {
    kind: path("FILE"),
    help: "bridge: the private key of --remote-cert, unless it is in the same file",
  },
  "no-verify-hostname": {
    kind: toggle(),
    help: "bridge: accept a trusted certificate even if it is for another host name",
  },
  alpn: { kind: printable("NAME"), help: "bridge: the ALPN protocol that the remote broker requires" },
  protocol: {
    kind: oneOf(["auto", "5.0", "3.1.1"], { "5": "5.0", mqttv50: "5.0", mqttv311: "3.1.1" }),
    help: "bridge: the MQTT version; auto tries 5.0, then 3.1.1 (default: auto)",
  },
  "keep-alive": {
    kind: seconds(65_535),
    help: "bridge: the time between pings on an idle connection (default: 30s)",
  },
  "clean-session": {
    kind: toggle(),
    help: "bridge: drop messages in both directions during an outage, instead of delivering them later",
  },
  "no-outgoing-retain": { kind: toggle(), help: "bridge: send all messages without the retain flag" },
  notifications: {
    kind: oneOf(["off", "local", "both"]),
    help: "bridge: publish the connection state as a retained 1 or 0, locally or on both brokers (default: off)",
  },
  "notification-topic": {
    kind: printable("TOPIC"),
    help: "bridge: the topic of --notifications (default: $SYS/broker/connection/ID/state)",
  },
  "no-round-robin": {
    kind: toggle(),
    help: "bridge: switch back from a fallback to the first address as soon as it is reachable again",
  },
};

/** Maps each bridge flag to its field in the consumer settings. */
export const BRIDGE_FLAG_FIELDS = {
  prefix: "prefix",
  "local-prefix": "localPrefix",
  in: "in",
  map: "mappings",
  "client-id": "clientId",
  "remote-user": "username",
  "remote-password-file": "password",
  "remote-ca": "ca",
  "remote-cert": "cert",
  "remote-key": "key",
  "no-verify-hostname": "verifyHostname",
  alpn: "alpn",
  protocol: "protocol",
  "keep-alive": "keepAliveSeconds",
  "clean-session": "cleanSession",
  "no-outgoing-retain": "outgoingRetain",
  notifications: "notifications",
  "notification-topic": "notificationTopic",
  "no-round-robin": "roundRobin",
} as const satisfies Record<keyof typeof bridgeSettings, keyof ConsumerSettings>;

type Flags = Given<typeof bridgeSettings>;

/**
 * Converts the bridge flags to fields of the request body. Throws `ConfigError` if a named file is unreadable
 * or invalid.
 */
export async function bridgeBodyOf(given: Flags): Promise<ConsumerSettings> {
  const fields = Object.entries(BRIDGE_FLAG_FIELDS).map(([flag, field]) => [
    field,
    given[flag as keyof Flags],
  ]);
  const { "remote-password-file": passwordFile } = given;
  const { certificatesIn, keyIn } = await certificateFiles();
  const ca = await fileOf(given, "remote-ca");
  const cert = await fileOf(given, "remote-cert");
  const ownKey = await fileOf(given, "remote-key");
  const key = ownKey ?? (cert?.bytes.includes("PRIVATE KEY-----") ? cert : undefined);
  return {
    ...Object.fromEntries(fields),
    password: passwordFile && (await passwordIn(passwordFile)),
    // Convert the bridge's certificates and key to PEM. The user's files may be in DER format, which the node
    // does not accept.
    ca: ca && certificatesIn(ca).join(""),
    cert: cert && certificatesIn(cert).join(""),
    key: key && keyIn(key).export({ type: "pkcs8", format: "pem" }),
    verifyHostname: negated(given["no-verify-hostname"]),
    outgoingRetain: negated(given["no-outgoing-retain"]),
    roundRobin: negated(given["no-round-robin"]),
  };
}

function negated(flag: boolean | undefined): boolean | undefined {
  return flag === undefined ? undefined : !flag;
}

async function fileOf(given: Flags, flag: `remote-${"ca" | "cert" | "key"}`): Promise<TlsFile | undefined> {
  const named = given[flag];
  if (named === undefined) return undefined;
  const { readTlsFile } = await certificateFiles();
  return { ...(await readTlsFile(`--${flag}`, named)), keySetting: "--remote-key" };
}

/**
 * Reads a password from a file or a pipe, such as /dev/stdin. Strips the trailing newline that an editor or
 * `echo` adds.
 */
async function passwordIn(file: string): Promise<string> {
  const { readFile } = await import("node:fs/promises");
  const bytes = await readFile(file).catch(({ code }: NodeJS.ErrnoException) => {
    // Omit the file name from the error, because the user may have passed the password itself.
    throw new ConfigError(
      `flag --remote-password-file: the file cannot be read (${code}); name a file that holds the password`,
    );
  });
  const text = decodeText(bytes, (fault) => new ConfigError(`flag --remote-password-file: ${fault}`));
  const password = text.replace(/\n+$/, "");
  if (password === "" || password.includes("\n"))
    throw new ConfigError(
      "flag --remote-password-file: the file must have one line, with the password alone",
    );
  return password;
}
