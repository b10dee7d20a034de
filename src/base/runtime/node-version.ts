/** Checks the version of Node. A test compares the minimum with `engines` in package.json. */

/**
 * Returns the sentence with which Jangada refuses to run on this `version` of Node, or `null` if it is new enough.
 * The build copies this function into the command's first script, so it uses nothing outside itself, and no new syntax.
 */
export function refusalOfNode(version: string): string | null {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  if (major > 26 || (major === 26 && minor >= 1)) return null;
  return `Jangada needs Node 26.1 or newer, but this is Node ${version}.`;
}
