/** Validates the settings of a JWT issuer as an administrator provides them. */
import { isUtf8 } from "node:buffer";
import { createPublicKey } from "node:crypto";
import { isGroupName, isImpliedGroup, isUserName } from "../../base/access/check.ts";
import type { Issuer } from "../../base/access/model.ts";
import { JangadaError } from "../../base/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import { markedEncoding } from "../../config/encoding.ts";
import { isLoopback } from "../../config/hosts.ts";
import { ALGORITHMS, isHmac, isRecord, type JWK, usableKeys } from "./token-keys.ts";

export interface IssuerSettings {
  /**
   * The required audience. It must be in a token's `aud` claim, or equal `client_id` if the token has no
   * `aud`.
   */
  readonly audience: string;
  readonly algorithms: string[];
  /** The keys that verify the issuer's tokens. Exactly one of `keys` and `jwksUrl` must be set. */
  readonly keys?: JWK[];
  readonly jwksUrl?: string;
  /** The token claim that contains the user name. Defaults to "sub". */
  readonly userClaim?: string;
  /** The token claim that lists the user's groups. If unset, tokens confer no groups. */
  readonly groupsClaim?: string;
  /** The token claim that lists the token's own grants. If unset, tokens carry no grants. */
  readonly grantsClaim?: string;
  /**
   * A prefix added to the user names in this JWT issuer's tokens, so that they cannot collide with user names
   * from other issuers.
   */
  readonly userPrefix?: string;
  /**
   * The name of the administrators' group, including its `@`. A token that lists it in `groupsClaim` is an
   * admin.
   */
  readonly adminGroup?: string;
  /** Whether the issuer's tokens may not create, list or cancel delayed messages and schedules. */
  readonly forbidDelayed?: boolean;
  /** Whether the issuer's tokens may create schedules, and delayed messages that are due after they expire. */
  readonly allowDelayed?: boolean;
  /** Whether the issuer's users are meant to be the same as those with the same names from other sources. */
  readonly sharedUsers?: boolean;
  /** The user or `@group` that may revoke the issuer's tokens without being an administrator. */
  readonly revoker?: string;
}

const OPTIONAL_TEXTS = [
  "userClaim",
  "groupsClaim",
  "userPrefix",
  "adminGroup",
  "grantsClaim",
  "revoker",
] as const;
const SWITCHES = ["forbidDelayed", "allowDelayed", "sharedUsers"] as const;
const FIELDS: readonly string[] = [
  "audience",
  "algorithms",
  "keys",
  "jwksUrl",
  ...OPTIONAL_TEXTS,
  ...SWITCHES,
];
const PEM_BLOCK = /-----BEGIN ([A-Z ]*(?:KEY|CERTIFICATE))-----.*?-----END \1-----/gs;

function refuse(detail: string): never {
  throw new JangadaError("invalid_request", detail);
}

/**
 * Validates issuer settings and returns their fields in a fixed order, so that equal settings serialize to
 * equal JSON. Throws `invalid_request` if they are invalid.
 */
export function checkIssuer(given: unknown): IssuerSettings {
  if (!isRecord(given)) refuse("an issuer is an object with audience, algorithms, and keys or jwksUrl");
  const unknown = Object.keys(given).find((field) => !FIELDS.includes(field));
  if (unknown !== undefined)
    refuse(`an issuer has no ${JSON.stringify(unknown.slice(0, 100))}; its fields are ${FIELDS.join(", ")}`);
  const { keys, jwksUrl } = given;
  const audience = checkText("audience", given["audience"]);
  const algorithms = checkAlgorithms(given["algorithms"]);
  if ((keys === undefined) === (jwksUrl === undefined))
    refuse("an issuer needs either keys or a JWKS address");
  const source =
    keys === undefined ? { jwksUrl: checkUrl(jwksUrl, algorithms) } : { keys: checkKeys(keys, algorithms) };
  const texts: Partial<Record<(typeof OPTIONAL_TEXTS)[number], string>> = {};
  for (const field of OPTIONAL_TEXTS) {
    if ((given[field] ?? "") !== "") texts[field] = checkText(field, given[field]);
  }
  if (!isUserName(`${texts.userPrefix ?? ""}x`))
    refuse("userPrefix must be the beginning of a user's name, such as partner-");
  if (texts.adminGroup !== undefined) texts.adminGroup = checkAdminGroup(texts.adminGroup, texts.groupsClaim);
  if (
    texts.grantsClaim !== undefined &&
    [texts.userClaim ?? "sub", texts.groupsClaim].includes(texts.grantsClaim)
  )
    refuse("the grants claim must differ from the user claim and the groups claim");
  if (texts.revoker !== undefined) checkRevoker(texts.revoker);
  const switches: Partial<Record<(typeof SWITCHES)[number], true>> = {};
  for (const field of SWITCHES) {
    if (typeof (given[field] ?? false) !== "boolean") refuse(`${field} must be true or false`);
    if (given[field] === true) switches[field] = true;
  }
  if (switches.forbidDelayed && switches.allowDelayed)
    refuse("give either --forbid-delayed (forbidDelayed) or --allow-delayed (allowDelayed)");
  return { audience, algorithms, ...source, ...texts, ...switches };
}

/**
 * Returns the stored form of an issuer's settings, in which `allowDelayed` is `forbidDelayed: false`.
 */
export function storedSettings({ allowDelayed, ...others }: IssuerSettings): string {
  return JSON.stringify(allowDelayed ? { ...others, forbidDelayed: false } : others);
}

/** Reads the settings that `storedSettings` has written. */
export function settingsOf({ settings }: Issuer): IssuerSettings {
  const stored: IssuerSettings = JSON.parse(settings);
  const { forbidDelayed, ...others } = stored;
  return forbidDelayed === false ? { ...others, allowDelayed: true } : stored;
}

function checkRevoker(name: string): void {
  if (!isUserName(name) && !isGroupName(name)) refuse("the revoker must be the name of one user or @group");
  if (isImpliedGroup(name))
    refuse(`${name} is built in and cannot be the revoker; name the user or the group of your back end`);
}

function checkAdminGroup(name: string, groupsClaim: string | undefined): string {
  const group = asGroup(name);
  if (groupsClaim === undefined)
    refuse(
      "an admin group needs a groups claim (--groups-claim, groupsClaim), in which tokens list that group",
    );
  if (!isGroupName(group) || group.slice(1) !== group.slice(1).trim())
    refuse("the admin group must be the name of one group, as tokens have it, without spaces around it");
  if (isImpliedGroup(group))
    refuse(
      `${group} is built in and cannot be the admin group; name a group that only administrators are in`,
    );
  return group;
}

/** Adds the leading `@` to a group name if it is missing. Tokens and certificates may use either form. */
export function asGroup(name: string): string {
  return name.startsWith("@") ? name : `@${name}`;
}

/** Returns the issuer settings without `keys` if those are shared (HMAC) secrets. */
export function withoutSecrets(settings: IssuerSettings): IssuerSettings {
  const { keys: _secrets, ...rest } = settings;
  return settings.algorithms.some(isHmac) ? rest : settings;
}

/**
 * Parses a key file containing PEM keys or certificates, a JWK, a JWKS or a shared secret. For a private key,
 * only the public part is returned. Throws `invalid_request` if the file is invalid.
 */
export function keysOfFile(bytes: Uint8Array, algorithms: readonly string[]): JWK[] {
  const pinned = checkAlgorithms(algorithms);
  const encoding = markedEncoding(bytes);
  const text = new TextDecoder(encoding ?? "utf-8").decode(bytes);
  if (/^[\s[]*\{\s*"/.test(text)) return checkKeys(keysOfJson(text), pinned);
  if (!pinned.some(isHmac)) return checkKeys(keysOfPem(text), pinned);
  const isText = encoding !== null || isUtf8(bytes);
  const secret = isText ? Buffer.from(text.replace(/[\r\n]+$/, "")) : Buffer.from(bytes);
  return checkKeys([{ kty: "oct", k: secret.toString("base64url") }], pinned);
}

function keysOfJson(text: string): unknown {
  try {
    const parsed: JWK = JSON.parse(text);
    return Array.isArray(parsed) ? parsed : (parsed["keys"] ?? [parsed]);
  } catch {
    // Do not pass on the parser's error message, which would quote the key file.
    return refuse("the key file begins like JSON but is not valid JSON");
  }
}

function keysOfPem(text: string): JWK[] {
  const blocks =
    text.match(PEM_BLOCK) ??
    refuse("the key file has no PEM key or certificate (-----BEGIN PUBLIC KEY-----), JWK or JWKS");
  if (text.includes("ENCRYPTED"))
    refuse("the key is encrypted; give its public part: openssl pkey -in FILE -pubout");
  // Use only the first certificate of a chain. The others belong to CAs, whose keys must not be accepted for
  // tokens.
  const [, ...authorities] = blocks.filter((block) => block.includes("CERTIFICATE-----"));
  try {
    return blocks
      .filter((block) => !authorities.includes(block))
      .map((block) => ({ ...createPublicKey(block).export({ format: "jwk" }) }));
  } catch {
    return refuse("a PEM block of the key file is damaged, or is not an RSA, EC or Ed25519 key");
  }
}

function checkText(field: string, value: unknown): string {
  if (typeof value === "string" && /^\P{Cc}{1,2048}$/u.test(value)) return value;
  return refuse(`${field} must be a text of 1 to 2048 characters, without control characters`);
}

function checkAlgorithms(given: unknown): string[] {
  const detail = `algorithms must list one or more of ${ALGORITHMS.join(", ")}`;
  if (!Array.isArray(given) || given.length === 0) refuse(detail);
  const names = new Set(given.map((name) => (typeof name === "string" ? name.trim().toLowerCase() : "")));
  const algorithms = ALGORITHMS.filter((name) => names.has(name.toLowerCase()));
  if (algorithms.length < names.size) refuse(detail);
  if (algorithms.some(isHmac) && !algorithms.every(isHmac)) {
    refuse(
      "an issuer signs either with a shared secret (HS256, HS384, HS512) or with a private key; pin one kind",
    );
  }
  return algorithms;
}

function checkKeys(given: unknown, algorithms: readonly string[]): JWK[] {
  if (!Array.isArray(given) || given.length === 0 || given.length > authenticationLimits.issuerKeysMax) {
    refuse(`keys must list 1 to ${authenticationLimits.issuerKeysMax} JWKs`);
  }
  const { keys, problem } = usableKeys(given, algorithms);
  return problem === null ? keys.map(({ jwk }) => jwk) : refuse(problem);
}

function checkUrl(given: unknown, algorithms: readonly string[]): string {
  if (algorithms.some(isHmac)) refuse("a JWKS address serves public keys; give a shared secret as a key");
  const text = checkText("jwksUrl", given);
  const url = URL.canParse(text) ? new URL(text) : null;
  const isLocal = url?.protocol === "http:" && isLoopback(url.hostname.replace(/^\[|\]$/g, ""));
  if (url === null || (url.protocol !== "https:" && !isLocal)) {
    refuse(
      "the JWKS address must begin with https://, or with http:// for localhost; otherwise give the keys as a file",
    );
  }
  if (url.username !== "" || url.password !== "")
    refuse("the JWKS address must not contain a name or a password");
  if (url.pathname.endsWith("/openid-configuration"))
    refuse("that is the issuer's discovery document; give the address in its jwks_uri");
  return url.href;
}
