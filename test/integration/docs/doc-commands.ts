/** Extracts the commands from a Markdown page: those in indented blocks, with their section, and those inside sentences. */

export interface DocCommand {
  readonly section: string;
  readonly text: string;
}

interface Line {
  readonly section: string;
  readonly text: string;
  readonly isBlock: boolean;
}

/** Matches the start of a command inside a sentence. A name without arguments (`mosquitto_pub`) only refers to the program. */
const COMMAND =
  /^(caddy|curl|docker|docker-compose|helm|jangada|journalctl|kubectl|mosquitto|mosquitto_pub|mosquitto_sub|nginx|node|npm|npx|openssl|pip|python3|sudo|systemctl) /;

/** Returns the page's lines, without fenced code blocks. */
function linesOf(markdown: string): readonly Line[] {
  const lines: Line[] = [];
  let section = "";
  let isFenced = false;
  let isBlock = false;
  let before = "";
  for (const text of markdown.split("\n")) {
    const isFence = text.startsWith("```");
    if (isFence) isFenced = !isFenced;
    if (isFence || isFenced) continue;
    section = /^#+ (.*)$/.exec(text)?.[1] ?? section;
    // Indented lines are code only after a blank line. Directly after text, they continue a list item.
    isBlock = text.startsWith("    ") && (isBlock || before === "");
    lines.push({ section, text, isBlock });
    before = text;
  }
  return lines;
}

/** The text under a second-level heading, with its subsections. */
export function textUnder(markdown: string, heading: string): string {
  const text = markdown.split("\n## ").find((part) => part.startsWith(`${heading}\n`));
  if (text === undefined) throw new Error(`the page has no heading "${heading}"`);
  return text;
}

/** The commands of one section, as they are written. */
export function commandsOf(markdown: string, section: string): readonly string[] {
  return commandsIn(markdown).flatMap((one) => (one.section === section ? [one.text] : []));
}

/** The commands of all blocks. A line that ends in a backslash continues on the next. */
export function commandsIn(markdown: string): readonly DocCommand[] {
  const commands: DocCommand[] = [];
  let isContinued = false;
  for (const { section, text, isBlock } of linesOf(markdown)) {
    if (!isBlock) continue;
    const last = commands.at(-1);
    if (isContinued && last !== undefined) {
      commands[commands.length - 1] = { section, text: `${last.text.slice(0, -1)}${text.trim()}` };
    } else if (!text.trim().startsWith("#")) commands.push({ section, text: text.trim() });
    isContinued = text.endsWith("\\");
  }
  return commands;
}

/** The commands within sentences. */
export function commandsSaid(markdown: string): readonly string[] {
  const prose = linesOf(markdown).flatMap(({ text, isBlock }) => (isBlock ? [] : [text]));
  const code = [...prose.join("\n").matchAll(/`([^`]+)`/g)].map(([, text = ""]) => text.replace(/\s+/g, " "));
  return code.filter((text) => COMMAND.test(text));
}

/** Whether `command` starts with the words of `said`, a command quoted in prose. A word in capitals matches any word. */
export function begins(command: string, said: string): boolean {
  const wanted = said.replace(/^npx /, "").split(" ");
  const words = command.replace(/^npx /, "").split(/\s+/);
  return wanted.every((word, place) => word === words[place] || (/^[A-Z]+$/.test(word) && place in words));
}
