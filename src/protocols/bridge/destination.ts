/**
 * Builds a bridge's settings from the fields of a request, and formats them for responses. Error messages
 * never include a URL or a secret.
 */
import { randomBytes } from "node:crypto";
import { invalid } from "../../base/errors.ts";
import { isTopicName } from "../../base/topic-names/topic-name.ts";
import {
  type BridgeSettings,
  type Mapping,
  notificationTopicOf,
  OPTIONAL_DEFAULTS,
} from "../../services/consumers/bridge/bridge-settings.ts";
import { remoteFiltersOf } from "../../services/consumers/bridge/mapping.ts";
import { MASK } from "../webhook/destination.ts";
import { type BrokerAddress, isEncrypted, maskedAddress, parseBrokerAddress } from "./address.ts";
import { checkedAuthorities, checkedPair } from "./pem.ts";

type Fields = Omit<BridgeSettings, "url" | "formerIn" | "maxRate">;

/**
 * `NO_RATE` means "no rate limit", for both MQTT bridges and webhooks. `OPTIONAL_FIELDS` holds the defaults of the
 * optional settings that only bridges have.
 */
const { maxRate: NO_RATE, ...OPTIONAL_FIELDS } = OPTIONAL_DEFAULTS;

/**
 * The default values of the settings that only MQTT bridges have. The remote broker's URL is absent, because
 * it has no default.
 */
const UNSET: Fields = {
  fallbacks: [],
  prefix: "",
  localPrefix: "",
  in: [],
  mappings: [],
  clientId: "",
  username: "",
  password: "",
  ca: "",
  cert: "",
  key: "",
  verifyHostname: true,
  alpn: "",
  protocol: "auto",
  keepAliveSeconds: 30,
  ...OPTIONAL_FIELDS,
};

/**
 * The maximum number of removed topic filters that an MQTT bridge remembers. Its persistent session on the
 * remote broker may still be subscribed to them, so the bridge unsubscribes from each whenever it resumes
 * that session. To bound that work, the oldest filters are forgotten.
 */
const FORMER_MAX = 128;

export const BRIDGE_ONLY_FIELDS = Object.keys(UNSET) as readonly (keyof Fields)[];
const TLS_FIELDS = ["ca", "cert", "key", "verifyHostname", "alpn"] as const;

interface GivenMapping extends Pick<Mapping, "pattern" | "direction"> {
  readonly localPrefix?: string | undefined;
  readonly prefix?: string | undefined;
  readonly outage?: "keep" | "drop" | undefined;
}

/**
 * The bridge fields of a create or update request. `null` resets a field to its default, and an omitted field
 * keeps its current value.
 */
export type BridgeRequestFields = {
  readonly [Name in keyof Fields]?:
    | (Name extends "mappings" ? readonly GivenMapping[] : Fields[Name])
    | null
    | undefined;
} & { readonly to?: string | null | undefined; readonly maxRate?: number | null | undefined };

function refuse(field: string, detail: string): never {
  throw invalid(`${field}: ${detail}`);
}

/**
 * Merges the fields of a request into a bridge's previous settings, if any, and validates the result. Throws
 * `invalid_request`. Topics are validated separately by `checkTopics`.
 */
export function makeBridge(
  name: string,
  given: BridgeRequestFields,
  before: BridgeSettings | null,
): BridgeSettings {
  const present = before ?? { ...UNSET, url: "", maxRate: NO_RATE };
  const merged = Object.fromEntries(
    BRIDGE_ONLY_FIELDS.map((field) => [
      field,
      given[field] === undefined ? present[field] : (given[field] ?? UNSET[field]),
    ]),
  ) as Fields;
  const known = [present.url, ...present.fallbacks];
  const first = parseBrokerAddress("to", given.to ?? present.url, known);
  const others = merged.fallbacks.map((url, at) => parseBrokerAddress(`fallbacks.${at}`, url, known));
  const addresses = [first, ...others];
  const username = credentialInUrls("username", given, addresses) ?? merged.username;
  const password = unmasked(
    "password",
    credentialInUrls("password", given, addresses) ?? merged.password,
    present,
  );
  const fields: Fields = {
    ...merged,
    in: [...new Set(merged.in)],
    mappings: merged.mappings.map(({ pattern, direction, localPrefix = "", prefix = "", outage }) => ({
      pattern,
      direction,
      localPrefix,
      prefix,
      ...(outage !== undefined && { outage }),
    })),
    fallbacks: others.map(({ url }) => url),
    clientId: merged.clientId || `jangada-${name}-${randomBytes(4).toString("hex")}`,
    username,
    password,
    key: unmasked("key", merged.key, present),
  };
  const bridge: BridgeSettings = {
    ...fields,
    ...checkedTls(first.url, fields, present),
    url: first.url,
    formerIn: formerFilters(before, fields),
    maxRate: given.maxRate === undefined ? present.maxRate : (given.maxRate ?? NO_RATE),
  };
  checkNotifications(bridge);
  return bridge;
}

function checkNotifications(bridge: BridgeSettings): void {
  const { notifications, notificationTopic } = bridge;
  if (notifications === "off" && notificationTopic !== "")
    refuse("notificationTopic", "the bridge sends no notifications; set `notifications` to local or both");
  if (notifications === "off" || isTopicName(notificationTopicOf(bridge))) return;
  refuse(
    "notificationTopic",
    notificationTopic === ""
      ? "the client id cannot be one level of the default topic; name a topic, such as health/site-7"
      : "it must be a topic without + and #, and not under $, such as health/site-7",
  );
}

/**
 * Returns the filters that the bridge no longer uses, but to which its session on the remote broker may still
 * be subscribed. A changed client id means a different session, so the list is then empty.
 */
function formerFilters(before: BridgeSettings | null, now: Fields): string[] {
  if (before?.clientId !== now.clientId) return [];
  const wanted = new Set(remoteFiltersOf(now));
  const earlier = new Set([...before.formerIn, ...remoteFiltersOf(before)]);
  return [...earlier].filter((filter) => !wanted.has(filter)).slice(-FORMER_MAX);
}

/**
 * Returns the user name or password embedded in the bridge's URLs, if any. Throws if the URLs and the request
 * give conflicting values.
 */
function credentialInUrls(
  part: "username" | "password",
  given: BridgeRequestFields,
  addresses: readonly BrokerAddress[],
): string | undefined {
  const found = new Set(addresses.flatMap((address) => address[part] ?? []));
  const [inAddress] = found;
  if (inAddress === undefined) return undefined;
  if (found.add(given[part] ?? inAddress).size > 1)
    refuse(part, "an address has a different value; a bridge has one set of credentials, so give it once");
  return inAddress;
}

function unmasked(field: "password" | "key", value: string, present: Fields): string {
  if (value !== MASK) return value;
  return (
    present[field] ||
    refuse(field, `${MASK} keeps the present one, but the bridge has no ${field}; give the ${field} itself`)
  );
}

function checkedTls(to: string, fields: Fields, present: Fields): Pick<Fields, "ca" | "cert" | "key"> {
  const { ca, fallbacks, cert } = fields;
  const plain = fallbacks.findIndex((url) => !isEncrypted(url));
  if (isEncrypted(to) && plain !== -1)
    refuse(
      `fallbacks.${plain}`,
      "`to` has TLS, and this address would send the credentials and the messages without it; use mqtts:// or wss://",
    );
  const idle = TLS_FIELDS.find((field) => fields[field] !== UNSET[field]);
  if (idle !== undefined && ![to, ...fallbacks].some(isEncrypted))
    refuse(
      idle,
      "it is a setting of TLS, which the address does not use; begin that with mqtts:// or wss://, or remove the setting",
    );
  // Accept a private key inside `cert`, because PEM files for web servers often hold the certificate and its
  // key together.
  const key = cert.includes("PRIVATE KEY-----") && fields.key === present.key ? cert : fields.key;
  if (cert !== "" && key === "") refuse("cert", "a client certificate needs its `key`");
  if (cert === "" && key !== "")
    refuse("key", "a key needs its certificate in `cert`; to do without, remove both");
  const isPairUnchanged = cert === "" || (cert === present.cert && key === present.key);
  return {
    // Validate the CA bundle only if it changed, because parsing takes about 100 ms.
    ca: ca === "" || ca === present.ca ? ca : checkedAuthorities(ca),
    ...(isPairUnchanged ? { cert, key } : checkedPair(cert, key)),
  };
}

/** Returns a bridge's settings as shown to administrators, with secrets masked. */
export function describeBridge(bridge: BridgeSettings) {
  return {
    to: maskedAddress(bridge.url),
    fallbacks: bridge.fallbacks.map(maskedAddress),
    prefix: bridge.prefix,
    localPrefix: bridge.localPrefix,
    in: [...bridge.in],
    mappings: [...bridge.mappings],
    clientId: bridge.clientId,
    username: bridge.username || null,
    password: bridge.password === "" ? null : MASK,
    ca: bridge.ca || null,
    cert: bridge.cert || null,
    key: bridge.key === "" ? null : MASK,
    verifyHostname: bridge.verifyHostname,
    alpn: bridge.alpn || null,
    protocol: bridge.protocol,
    keepAliveSeconds: bridge.keepAliveSeconds,
    cleanSession: bridge.cleanSession,
    outgoingRetain: bridge.outgoingRetain,
    notifications: bridge.notifications,
    notificationTopic: bridge.notificationTopic || null,
    roundRobin: bridge.roundRobin,
    maxRate: bridge.maxRate || null,
  };
}
