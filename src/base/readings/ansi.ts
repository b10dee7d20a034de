/** Removes the ANSI colour codes with which devices such as ESPHome's wrap their log lines. */

// biome-ignore lint/suspicious/noControlCharactersInRegex: a colour code begins with the escape character
const COLOUR_CODE = /\u001b\[[\d;:]*m/g;
// biome-ignore lint/suspicious/noControlCharactersInRegex: a colour code begins with the escape character
const UNFINISHED_CODE = /\u001b(?:\[[\d;:]*)?$/;

/**
 * Returns a text without its colour codes. Other control sequences stay, for the caller to escape. Set `isCut`
 * if the text is only the start of a payload, and can therefore end within a code.
 */
export function withoutColours(text: string, isCut = false): string {
  return (isCut ? text.replace(UNFINISHED_CODE, "") : text).replace(COLOUR_CODE, "");
}
