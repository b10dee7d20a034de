/**
 * Shows shell commands and code snippets that do the same as the current dashboard page, each with a copy
 * button.
 */
import type { VNode } from "preact";
import type { CommandLine } from "./command-lines.ts";
import { useRunAction } from "./notice.tsx";
import { Prose } from "./prose.tsx";

/**
 * The maximum number of characters displayed for a command. Rendering a large payload on every keystroke
 * would slow the page down. The Copy button still copies the whole command.
 */
const SHOWN_CHARACTERS_MAX = 2_000;

export function Commands({ lines }: { readonly lines: readonly CommandLine[] }): VNode {
  const runAction = useRunAction();
  return (
    <details class="commands">
      <summary>The same as a command</summary>
      <ul>
        {lines.map(({ what, line }) => (
          <li key={what}>
            <span>{what}</span>
            <code>
              <Prose
                text={line.length > SHOWN_CHARACTERS_MAX ? `${line.slice(0, SHOWN_CHARACTERS_MAX)}…` : line}
              />
            </code>
            <button
              type="button"
              onClick={() => runAction(() => copy(line), `copied: ${what}`)}
              aria-label={`Copy ${what}`}
            >
              Copy
            </button>
          </li>
        ))}
      </ul>
      {location.protocol === "https:" && (
        <p>With a private CA, add --cacert ca.pem for curl and --cafile ca.pem for mosquitto.</p>
      )}
    </details>
  );
}

/**
 * Copies text to the clipboard. Pages served over plain HTTP have no Clipboard API, so the fallback copies
 * the selection of a temporary text area.
 */
export async function copy(text: string): Promise<void> {
  if (navigator.clipboard !== undefined) return navigator.clipboard.writeText(text);
  const area = Object.assign(document.createElement("textarea"), { value: text });
  // Put the text area inside the open dialog, if any, because nothing outside a modal dialog can be selected.
  (document.querySelector("dialog[open]") ?? document.body).append(area);
  area.select();
  const isCopied = document.execCommand("copy");
  area.remove();
  if (!isCopied) throw new Error("this browser does not let the page copy; select the line instead");
}
