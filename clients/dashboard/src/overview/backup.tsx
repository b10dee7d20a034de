/** The card with which an administrator downloads a backup. */
import type { VNode } from "preact";
import { HOME, jangada } from "../api.ts";
import { useRunAction } from "../notice.tsx";

const NO_USERS =
  "This node has no users. To download a backup, first add an administrator on the Access tab.";
const REQUESTED = "requested a backup; your browser's list of downloads shows when it is complete";
const POLL_INTERVAL_MS = 250;
/** How long to watch for a failed request. It exceeds the timeouts of nodes and browsers. */
const RESPONSE_MS_MAX = 600_000;

/** Returns the reason for a failed request from the response that `frame` displays. */
function failureIn(frame: HTMLIFrameElement): string {
  const unknown = "the node did not send it; try again, or use jangada backup";
  try {
    return JSON.parse(frame.contentDocument?.querySelector("pre")?.textContent ?? "").detail ?? unknown;
  } catch {
    return unknown;
  }
}

/**
 * Starts the download of a backup by submitting a form in a hidden frame. The browser then streams the
 * response to disk, whereas `fetch` would hold it in memory. The frame loads a page only if the request
 * fails. A download fires no event, so its frame stays: removing it too early would cancel the request.
 */
function startDownload(onFailure: (reason: string) => void): void {
  const frame = Object.assign(document.createElement("iframe"), { hidden: true });
  // Under the dashboard's own referrer policy, a form sends `Origin: null`, which the node rejects.
  frame.srcdoc = '<meta name="referrer" content="same-origin"><form method="post"></form>';
  frame.onload = (): void => {
    frame.onload = null;
    // Poll for the response, because Firefox fires no event when it shows one of its own error pages.
    const timer = setInterval(() => {
      const shown = frame.contentDocument;
      if (shown?.URL === "about:srcdoc" || shown?.readyState === "loading") return;
      clearInterval(timer);
      onFailure(failureIn(frame));
      frame.remove();
    }, POLL_INTERVAL_MS);
    setTimeout(() => clearInterval(timer), RESPONSE_MS_MAX);
    const form = frame.contentDocument?.querySelector("form");
    form?.setAttribute("action", new URL("backup", HOME).href);
    form?.submit();
  };
  document.body.append(frame);
}

export function Backup(): VNode {
  const runAction = useRunAction();
  const download = async (): Promise<void> => {
    if ((await jangada.whoAmI()).open) throw new Error(NO_USERS);
    startDownload((reason) => runAction(() => Promise.reject(new Error(`the backup failed: ${reason}`)), ""));
  };
  return (
    <section class="card" aria-labelledby="backup">
      <div class="bar">
        <h2 id="backup">Backup</h2>
        <button type="button" onClick={() => runAction(download, REQUESTED)}>
          Download a backup
        </button>
      </div>
      <p class="hint">
        The file has all messages, users and rules. Keep it secret, because anyone who can read it can log in
        as any user. A download is not verified, so it does not count as the last backup.
      </p>
    </section>
  );
}
