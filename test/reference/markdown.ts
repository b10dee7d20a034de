/** Helpers for Markdown that GitHub and VitePress render the same way. */

/** A piece of text. Empty, `false` and undefined pieces are omitted. */
type Part = string | false | undefined;

export const joined = (separator: string, ...parts: Part[]): string => parts.filter(Boolean).join(separator);
export const blocks = (...parts: Part[]): string => joined("\n\n", ...parts);
export const code = (text: unknown): string =>
  `${text}`.includes("`") ? `\`\` ${text} \`\`` : `\`${text}\``;
export const fenced = (language: string, text: string): string => `\`\`\`${language}\n${text}\n\`\`\``;
export const list = (items: readonly string[]): string =>
  items.map((item) => `- ${item.replaceAll("\n", "\n  ")}`).join("\n");

/** Matches text to format as code: backticked text, flags, variables, routes, parameters, addresses and reserved topics. */
const LITERAL =
  /(`[^`]+`|--[a-z][a-z\d-]*|JANGADA_\w*|\b[A-Z]{3,} \/[\w/:.{}-]*[\w}]|\?\w+=\w*|\w+:\/\/(?:\S*[\w/*])?|\$\w+\/[\w/#+]*)/;

/** Escapes the product's text so that only backticks are markup. Vue would read braces as templates or attributes. */
export function prose(text = ""): string {
  const escaped = (plain: string): string =>
    plain
      .replace(/[\\*<[]|\b_|_\b/g, "\\$&")
      .replace(/\{(?=\{)/g, "{<!---->")
      .replace(/\}$/, "\\}");
  const parts = text.trim().replace(/\s+/g, " ").split(LITERAL);
  return parts.map((part, at) => (at % 2 === 0 ? escaped(part) : code(part.replaceAll("`", "")))).join("");
}

export const sentence = (text = ""): string =>
  prose(text.replace(/^[a-z](?=[a-z']*,? )/, (first) => first.toUpperCase()).replace(/[^.:]$/, "$&."));
