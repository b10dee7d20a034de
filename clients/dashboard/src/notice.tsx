/**
 * A status line at the foot of the page with the result of the last action. Screen readers announce it. It
 * closes after a while, with its button, or with Escape.
 */
import { type ComponentChildren, createContext, type VNode } from "preact";
import { useCallback, useContext, useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { ignoreRepeatedClicks, noteAction } from "./double-click.ts";
import { Prose } from "./prose.tsx";
import { Outcome } from "./unchanged.ts";
import { messageOf, untilVisible } from "./use-polled.ts";

interface StatusMessage {
  readonly text: string;
  readonly isFailure: boolean;
}

/** A status message is shown for a fixed time, which is longer for a failure, plus a time for each character. */
const SHOWN_MS = { success: 5_000, failure: 30_000, perCharacter: 60 } as const;

/**
 * Runs `task` and shows its outcome in the status line: the text `done` on success, and the error otherwise.
 * A task that had nothing to do resolves with an `Unchanged`, whose text is shown. Resolves with whether
 * the task succeeded.
 */
export type RunAction = (task: () => Promise<unknown>, done: string) => Promise<boolean>;

const RunActionContext = createContext<RunAction>(async () => false);

export const useRunAction = (): RunAction => useContext(RunActionContext);

interface NoticeProps {
  /**
   * The name of the logged-in user. The status line is cleared when this user logs out, so that the next user
   * does not see the previous user's message.
   */
  readonly user: string | null | undefined;
  readonly children: ComponentChildren;
}

export function Notice({ user, children }: NoticeProps): VNode {
  const [word, setWord] = useState<StatusMessage | null>(null);
  useLayoutEffect(() => (typeof user === "string" ? () => setWord(null) : undefined), [user]);
  // An error is about the view in which it occurred, so navigating clears it. The synthetic events with which
  // a view updates its own URL are not navigation.
  useLayoutEffect(() => {
    const clearFailure = ({ isTrusted }: Event): void => {
      if (isTrusted) setWord((shown) => (shown?.isFailure ? null : shown));
    };
    addEventListener("hashchange", clearFailure);
    return () => removeEventListener("hashchange", clearFailure);
  }, []);
  useLayoutEffect(ignoreRepeatedClicks, []);
  const close = useCallback(() => setWord(null), []);
  const runAction = useCallback<RunAction>(async (task, done) => {
    noteAction();
    try {
      const result = await task();
      const text = result instanceof Outcome ? result.text : done;
      setWord(text === "" ? null : { text, isFailure: false });
      return true;
    } catch (error) {
      setWord({ text: messageOf(error), isFailure: true });
      return false;
    }
  }, []);
  return (
    <RunActionContext.Provider value={runAction}>
      {children}
      <StatusLine message={word} onClose={close} />
    </RunActionContext.Provider>
  );
}

interface StatusLineProps {
  readonly message: StatusMessage | null;
  readonly onClose: () => void;
}

function StatusLine({ message, onClose }: StatusLineProps): VNode {
  const line = useRef<HTMLElement>(null);
  useEffect(() => {
    if (message === null) return undefined;
    const { text, isFailure } = message;
    const shownMs = SHOWN_MS[isFailure ? "failure" : "success"] + text.length * SHOWN_MS.perCharacter;
    const over = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    // The time starts again if the user is on another browser tab, or is pointing at the message.
    const wait = async (): Promise<void> => {
      await untilVisible(over.signal);
      if (over.signal.aborted) return;
      const isHeld = (): boolean =>
        document.hidden || line.current?.matches(":hover, :focus-within") === true;
      timer = setTimeout(() => (isHeld() ? wait() : onClose()), shownMs);
    };
    void wait();
    // While a dialog is open, Escape closes only the dialog.
    const closeOnEscape = ({ key }: KeyboardEvent): void => {
      if (key === "Escape" && document.querySelector("dialog[open]") === null) onClose();
    };
    addEventListener("keydown", closeOnEscape, { signal: over.signal });
    return () => {
      over.abort();
      clearTimeout(timer);
    };
  }, [message, onClose]);
  return (
    <aside ref={line} class="status-line" aria-label="Last action">
      <p class={message?.isFailure === true ? "notice failure" : "notice"} role="status">
        {message !== null && <Prose text={message.text} />}
      </p>
      {message !== null && (
        <button type="button" class="small" aria-label="Dismiss the message" onClick={onClose}>
          Dismiss
        </button>
      )}
    </aside>
  );
}
