/**
 * Parses and formats password hashes. Jangada writes `$sha256$` for generated passwords and `$argon2id$` for
 * user-chosen passwords. It also reads mosquitto's `$6$` (salted SHA-512, unrelated to crypt(3)) and `$7$`
 * (PBKDF2 with SHA-512).
 */
import { argon2Sync, createHash, pbkdf2Sync, randomBytes } from "node:crypto";
import { authenticationLimits } from "../../base/limits/limits.ts";

/** The parameters of a password hash: its algorithm, salt and cost. */
export type HashParameters =
  | { readonly scheme: "sha256" | "sha512"; readonly salt: Uint8Array }
  | { readonly scheme: "pbkdf2"; readonly salt: Uint8Array; readonly rounds: number }
  | Argon2Parameters;

interface Argon2Parameters {
  readonly scheme: "argon2id";
  readonly salt: Uint8Array;
  readonly kib: number;
  readonly passes: number;
  readonly lanes: number;
  readonly digestBytes: number;
}

export interface PasswordHash {
  readonly recipe: HashParameters;
  readonly digest: Uint8Array;
}

const BASE64 = "[A-Za-z0-9+/]";
const NUMBER = "([1-9]\\d{0,8})";
/**
 * The pattern for the salt and digest of a mosquitto hash. The salt has 12 bytes, or 64 since mosquitto 2.1.
 */
const SALT_AND_SHA512 = `(${BASE64}{16}|${BASE64}{86}==)\\$(${BASE64}{86}==)$`;
const SHA256 = new RegExp(`^\\$sha256\\$(${BASE64}{43})$`);
const SHA512 = new RegExp(`^\\$6\\$${SALT_AND_SHA512}`);
const PBKDF2 = new RegExp(`^\\$7\\$${NUMBER}\\$${SALT_AND_SHA512}`);
/**
 * Matches an argon2id hash. Only digests of 16, 32 or 64 bytes are accepted, so that a truncated line is
 * detected.
 */
const ARGON2 = new RegExp(
  `^\\$argon2id\\$v=19\\$m=${NUMBER},t=${NUMBER},p=${NUMBER}\\$(${BASE64}{11,86})\\$(${BASE64}{22}|${BASE64}{43}|${BASE64}{86})$`,
);

const UNSALTED: HashParameters = { scheme: "sha256", salt: new Uint8Array() };

const bytesOf = (text = ""): Buffer => Buffer.from(text, "base64");
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("base64").replaceAll("=", "");

/**
 * Parses a password hash. Returns `null` if it is malformed, uses an unknown scheme or exceeds the cost
 * limits.
 */
export function parseHash(text: string): PasswordHash | null {
  const sha256 = SHA256.exec(text);
  if (sha256 !== null) return { recipe: UNSALTED, digest: bytesOf(sha256[1]) };
  const sha512 = SHA512.exec(text);
  if (sha512 !== null)
    return { recipe: { scheme: "sha512", salt: bytesOf(sha512[1]) }, digest: bytesOf(sha512[2]) };
  const pbkdf2 = PBKDF2.exec(text);
  if (pbkdf2 === null) return parseArgon2(text);
  const rounds = Number(pbkdf2[1]);
  if (rounds > authenticationLimits.pbkdf2RoundsMax) return null;
  return { recipe: { scheme: "pbkdf2", rounds, salt: bytesOf(pbkdf2[2]) }, digest: bytesOf(pbkdf2[3]) };
}

function parseArgon2(text: string): PasswordHash | null {
  const parts = ARGON2.exec(text);
  if (parts === null) return null;
  const [kib = 0, passes = 0, lanes = 0] = parts.slice(1, 4).map(Number);
  // Check the cost limits, and that each Argon2 lane has the required 8 KiB (RFC 9106, 3.1).
  if (
    kib < 8 * lanes ||
    kib > authenticationLimits.argon2KibMax ||
    kib * passes > authenticationLimits.argon2KibPassesMax
  )
    return null;
  const digest = bytesOf(parts[5]);
  return {
    recipe: { scheme: "argon2id", salt: bytesOf(parts[4]), kib, passes, lanes, digestBytes: digest.length },
    digest,
  };
}

export function isPasswordHash(text: string): boolean {
  return parseHash(text) !== null;
}

/**
 * Generates a random password and its hash. With 128 random bits, it needs neither a salt nor a slow hash. It
 * is hexadecimal so that it needs no quoting in a shell or URL.
 */
export function generatePassword(): { readonly password: string; readonly hash: string } {
  const password = randomBytes(16).toString("hex");
  return { password, hash: `$sha256$${textOf(digestOf(UNSALTED, Buffer.from(password)))}` };
}

/** Hashes a user-chosen password with argon2id, using 19 MiB and two passes. */
export async function chosenHash(compute: (recipe: HashParameters) => Promise<Uint8Array>): Promise<string> {
  const recipe: HashParameters = {
    scheme: "argon2id",
    salt: randomBytes(16),
    kib: 19_456,
    passes: 2,
    lanes: 1,
    digestBytes: 32,
  };
  const { kib, passes, lanes, salt } = recipe;
  return `$argon2id$v=19$m=${kib},t=${passes},p=${lanes}$${textOf(salt)}$${textOf(await compute(recipe))}`;
}

/**
 * Computes a password's digest on the calling thread. The asynchronous functions would run in Node's thread pool,
 * which writes the Raft log.
 */
export function digestOf(recipe: HashParameters, password: Uint8Array): Uint8Array {
  if (recipe.scheme === "argon2id") {
    const { salt: nonce, kib: memory, passes, lanes: parallelism, digestBytes: tagLength } = recipe;
    return argon2Sync("argon2id", { message: password, nonce, memory, passes, parallelism, tagLength });
  }
  if (recipe.scheme === "pbkdf2") return pbkdf2Sync(password, recipe.salt, recipe.rounds, 64, "sha512");
  return createHash(recipe.scheme).update(password).update(recipe.salt).digest();
}

/**
 * Estimates the time to compute a hash. One PBKDF2 round, or one argon2id pass over a KiB, takes about a
 * microsecond.
 */
export function costMsOf(recipe: HashParameters): number {
  if (recipe.scheme === "argon2id") return (recipe.kib * recipe.passes) / 1_000;
  return recipe.scheme === "pbkdf2" ? recipe.rounds / 1_000 : 0;
}
