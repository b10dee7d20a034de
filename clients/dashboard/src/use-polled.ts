/** A hook that polls while the page is visible, and returns the latest result and error. */
import { JangadaError } from "@jangada/client";
import { useCallback, useEffect, useState } from "preact/hooks";
import { isAnswer, useMarkOutdated } from "./outdated.ts";
import { inPageWords } from "./wording.ts";

/** The longest wait after an unanswered request, so that the page does not stay dimmed after an outage. */
const RETRY_MS_MAX = 3_000;

export interface Polled<Result> {
  /** The last result. It is `null` before the first, and once the node has answered with an error. */
  readonly result: Result | null;
  readonly failure: string | null;
  /** Polls again immediately. */
  readonly refresh: () => void;
}

/** Resolves when the browser tab is visible, or when `signal` aborts. */
export async function untilVisible(signal: AbortSignal): Promise<void> {
  while (document.hidden && !signal.aborted) {
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        document.removeEventListener("visibilitychange", wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      document.addEventListener("visibilitychange", wake);
      signal.addEventListener("abort", wake);
    });
  }
}

/**
 * A hook that polls by calling `load`, and waits `everyMs` after each result. Polling pauses while the
 * browser tab is hidden. While requests go unanswered, the last result stays, and the page is dimmed.
 *
 * Memoize `load`, because a new function restarts the polling. The signal passed to `load` is aborted when
 * its result is no longer needed.
 */
export function usePolled<Result>(
  load: (left: AbortSignal) => Promise<Result>,
  everyMs = 2_000,
): Polled<Result> {
  const [last, setLast] = useState<{ readonly result: Result; readonly load: unknown } | null>(null);
  const [failure, setFailure] = useState<Failure | null>(null);
  useMarkOutdated(failure?.isAnswer === false ? failure.text : null);
  const [asked, setAsked] = useState(0);
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const over = new AbortController();
    const look = async (): Promise<void> => {
      await untilVisible(over.signal);
      if (over.signal.aborted) return;
      let waitMs = everyMs;
      try {
        const result = await load(over.signal);
        if (over.signal.aborted) return;
        setLast({ result, load });
        setFailure(null);
      } catch (error) {
        const failed = over.signal.aborted ? null : failureOf(error);
        if (failed !== null) {
          setFailure(failed);
          // The result of an earlier `load`, such as another search, does not answer this one.
          setLast((before) => (failed.isAnswer || before?.load !== load ? null : before));
          if (!failed.isAnswer) waitMs = Math.min(everyMs, RETRY_MS_MAX);
        }
      }
      if (!over.signal.aborted) timer = setTimeout(look, waitMs);
    };
    void look();
    return () => {
      over.abort();
      clearTimeout(timer);
    };
  }, [load, everyMs, asked]);
  const refresh = useCallback(() => setAsked((count) => count + 1), []);
  return { result: last === null ? null : last.result, failure: failure?.text ?? null, refresh };
}

export interface Failure {
  readonly text: string;
  /** See `isAnswer`. */
  readonly isAnswer: boolean;
}

/**
 * Describes a failed poll. Returns `null` for `login_required`, because the page is about to show the login
 * form instead. That error also occurs briefly after users change their own password, until the new session
 * cookie arrives.
 */
export function failureOf(error: unknown): Failure | null {
  if (error instanceof JangadaError && error.code === "login_required") return null;
  return { text: messageOf(error), isAnswer: isAnswer(error) };
}

/** Returns the text of an error, in the page's words. */
export function messageOf(error: unknown): string {
  if (error instanceof JangadaError) return inPageWords(error.message, error.code);
  return error instanceof Error ? error.message : String(error);
}
