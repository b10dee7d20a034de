/** Formats help text in two columns that fit a terminal. */

const LINE_WIDTH = 100;

/**
 * Formats `term` in the left column, and `text` word-wrapped from column `indent`. A term that is too long
 * gets its own line.
 */
export function inColumns(term: string, text: string, indent: number): string {
  const lines: string[] = [];
  // Never break the line between "default:" and its value.
  for (const word of text.split(/(?<!default:) /)) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && indent + longer.length <= LINE_WIDTH) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  const head = `  ${term}  `;
  const newLine = `\n${" ".repeat(indent)}`;
  return (head.length <= indent ? head.padEnd(indent) : head.trimEnd() + newLine) + lines.join(newLine);
}
