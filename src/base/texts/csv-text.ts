/** Escaping for the CSV files that the node, the command line and the dashboard write. */

/**
 * Escapes a name as a CSV cell (RFC 4180). A name that begins like a formula gets a leading apostrophe, so
 * that spreadsheets do not evaluate it.
 */
export function csvText(name: string): string {
  const text = /^\s*[=+\-@]/.test(name) ? `'${name}` : name;
  return /[",;\r\n\t]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
