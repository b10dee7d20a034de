/** Checks and compares the numbers of releases. */

/** @type {(text: string) => boolean} */
export function isVersion(text) {
  return /^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)$/.test(text);
}

/** @type {(one: string, other: string) => number} */
export function compareVersions(one, other) {
  return one.localeCompare(other, "en", { numeric: true });
}
