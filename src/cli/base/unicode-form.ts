/**
 * Warns of names that are not in Unicode's usual form, NFC. They cannot be converted where a file describes a
 * node's users or topics, because a node compares names exactly, and a device may use either form.
 */
import { lineAt } from "../../config/encoding.ts";
import { noteWarning } from "./output.ts";

export const NOT_NFC =
  "has a letter and its accent as separate characters, and is kept so; the two Unicode forms look alike but are different names, so convert the file to NFC unless your clients write it this way";

/** Returns the text of a file, after a warning about its first accent that is a separate character. */
export function warnUnlessNfc(path: string, text: string): string {
  for (const { 0: letter, index } of text.matchAll(/.[\u0300-\u036f\u3099\u309a]+/g)) {
    if (letter === letter.normalize()) continue;
    noteWarning(`${path}, line ${lineAt(text, index)} ${NOT_NFC}`);
    break;
  }
  return text;
}
