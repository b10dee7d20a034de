/** Lays out help as two columns that fit a terminal. Pure. */

const LINE_WIDTH = 100;

/** `term` and, from column `indent` on, `text` broken into lines. A term that is too long gets a line of its own. */
export function inColumns(term: string, text: string, indent: number): string {
  const lines: string[] = [];
  // A default stays on one line with its label.
  for (const word of text.split(/(?<!default:) /)) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && indent + longer.length <= LINE_WIDTH) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  const head = `  ${term}  `;
  const newLine = `\n${" ".repeat(indent)}`;
  return (head.length <= indent ? head.padEnd(indent) : head.trimEnd() + newLine) + lines.join(newLine);
}
