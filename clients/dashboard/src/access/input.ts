/** Reads the lists and keys that an administrator types. Pure. */

/** Separated by commas or spaces. */
export function wordsIn(text: string): readonly string[] {
  return [...new Set(text.split(/[\s,]+/))].filter((word) => word !== "");
}

/** Separated by commas; the `@` may be left out. A space separates only before an `@`, since a name may have one. */
export function groupsIn(text: string): readonly string[] {
  const names = text.split(/,|\s(?=@)/).map((name) => name.trim().replace(/^@/, ""));
  return [...new Set(names)].filter((name) => name !== "").map((name) => `@${name}`);
}

/** The keys of a JWK or a JWKS (RFC 7517). Throws for other text, and for a private key, which must not leave the browser. */
export function keysIn(text: string): readonly object[] {
  let keys: readonly object[];
  try {
    const parsed = JSON.parse(text.trim());
    keys = [Array.isArray(parsed.keys) ? parsed.keys : parsed].flat();
  } catch {
    throw new Error(
      "the keys are not JSON: paste a JWK or a JWKS, or add a PEM file with `jangada issuer add`",
    );
  }
  if (keys.some((key) => "d" in Object(key))) throw new Error("this is a private key: paste the public one");
  return keys;
}
