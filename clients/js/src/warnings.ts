/** Warnings about calls that go ahead, so that no error could carry them. */

/** A node has done what was asked, but suspects that something else was meant, as with `1M`, which is a minute. */
export const WARNING_HEADER = "jangada-warning";

const WARNINGS_MAX = 100;
const warnings = new Set<string>();

/** A loop would repeat its warning without end. */
export function isNewWarning(warning: string | null | undefined): warning is string {
  return !!warning && warnings.size < WARNINGS_MAX && warnings.size < warnings.add(warning).size;
}

export function warn(warning: string | null): void {
  // biome-ignore lint/suspicious/noConsole: see the top of this file.
  if (isNewWarning(warning)) console.warn(`Jangada: ${warning}`);
}
