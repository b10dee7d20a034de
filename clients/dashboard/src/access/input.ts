/** Pure functions that parse the lists and keys that an administrator types into a form. */

/** Splits `text` at commas and white space, and returns the distinct words. */
export function wordsIn(text: string): readonly string[] {
  return [...new Set(text.split(/[\s,]+/))].filter((word) => word !== "");
}

/**
 * Parses a comma-separated list of group names, adding the leading `@` where it is missing. A space counts as
 * a separator only before an `@`, because a group name may contain spaces.
 */
export function groupsIn(text: string): readonly string[] {
  const names = text.split(/,|\s(?=@)/).map((name) => name.trim().replace(/^@/, ""));
  return [...new Set(names)].filter((name) => name !== "").map((name) => `@${name}`);
}

/**
 * Parses a JWK or JWKS (RFC 7517), and returns its keys. Throws if the text is not JSON, or if it contains a
 * private key, which must not leave the browser.
 */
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
