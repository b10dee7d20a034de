/** Parses the keys that verify JWTs and determines which algorithms each supports. */
import { createHash, createPublicKey, createSecretKey, type KeyObject } from "node:crypto";

/** A JSON Web Key (RFC 7517). */
export type JWK = Readonly<Record<string, unknown>>;

export interface TokenKey {
  /**
   * A fingerprint that identifies a public key on every node, regardless of its `kid`. It is "" for a shared
   * secret.
   */
  readonly id: string;
  /** The key as a JWK, with any private key parameters and certificates removed. */
  readonly jwk: JWK;
  readonly object: KeyObject;
  readonly algorithms: readonly string[];
}

/** The supported signature algorithms, keyed by curve, or by key type for keys without a curve. */
const ALGORITHMS_OF: ReadonlyMap<unknown, readonly string[]> = new Map([
  ["RSA", ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"]],
  ["P-256", ["ES256"]],
  ["P-384", ["ES384"]],
  ["P-521", ["ES512"]],
  ["Ed25519", ["EdDSA", "Ed25519"]],
  ["oct", ["HS256", "HS384", "HS512"]],
]);
/** The minimum sizes of HMAC secrets and RSA keys (RFC 7518, 3.2 and 3.3). */
const SECRET_BYTES_MIN = 32;
const RSA_BITS_MIN = 2_048;

export const ALGORITHMS: readonly string[] = [...ALGORITHMS_OF.values()].flat();

export function isHmac(algorithm: string): boolean {
  return /^HS/i.test(algorithm);
}

export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/**
 * Returns the keys that can be used with any of `algorithms`. Other keys, which key sets often contain, are
 * skipped. If no key is usable, `problem` gives the reasons.
 */
export function usableKeys(
  jwks: readonly unknown[],
  algorithms: readonly string[],
): { readonly keys: TokenKey[]; readonly problem: string | null } {
  const results = jwks.map((jwk) => keyOrProblem(isRecord(jwk) ? jwk : {}, algorithms));
  const keys = results.filter((result) => typeof result !== "string");
  return { keys, problem: keys.length > 0 ? null : [...new Set(results)].join("; ") || "there is no key" };
}

function keyOrProblem(given: JWK, pinned: readonly string[]): TokenKey | string {
  const { kty, k, kid, alg, use = "sig" } = given;
  let object: KeyObject;
  try {
    const isSecret = kty === "oct" && typeof k === "string";
    object = isSecret ? createSecretKey(k, "base64url") : createPublicKey({ key: given, format: "jwk" });
  } catch {
    return "the key is not a valid JWK";
  }
  const bare = object.export({ format: "jwk" });
  const possible = (ALGORITHMS_OF.get(bare.crv ?? bare.kty) ?? []).filter((name) => name === (alg ?? name));
  if (use !== "sig" || possible.length === 0) return "the key is not for a supported kind of signature";
  const algorithms = possible.filter((name) => pinned.includes(name));
  if (algorithms.length === 0) return `the key is for ${possible.join(", ")}, not for ${pinned.join(", ")}`;
  const jwk = { ...bare, ...(typeof kid === "string" && { kid }), ...(typeof alg === "string" && { alg }) };
  return weaknessOf(object) ?? { id: idOf(object), jwk, object, algorithms };
}

function idOf(key: KeyObject): string {
  if (key.type === "secret") return "";
  const der = key.export({ type: "spki", format: "der" });
  return createHash("sha256").update(der).digest().toString("base64url", 0, 16);
}

function weaknessOf(key: KeyObject): string | null {
  if (key.type !== "secret") {
    const bits = key.asymmetricKeyDetails?.modulusLength ?? RSA_BITS_MIN;
    return bits < RSA_BITS_MIN ? `the RSA key has ${bits} bits and needs ${RSA_BITS_MIN}` : null;
  }
  const secret = key.export();
  if (secret.includes("-----BEGIN "))
    return "a PEM key cannot serve as a shared secret; pin the key's own algorithm, such as RS256";
  if (secret.length >= SECRET_BYTES_MIN) return null;
  return `the secret has ${secret.length} bytes and needs ${SECRET_BYTES_MIN}; make one with: openssl rand -hex 32`;
}
