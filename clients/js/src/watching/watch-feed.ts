/** Keeps a copy of retained messages up to date, through reconnects, new credentials and a page's life cycle. */
import { page } from "../browser/page.ts";
import { usesCookie } from "../credentials/credentials.ts";
import { activePeriods } from "../streams/page-lifecycle.ts";
import { IdentityChanged, type PinnedIdentity, pinIdentity } from "../subscribing/cookie-identity.ts";
import type { StreamTarget } from "../subscribing/stream-target.ts";
import { onLoginChange } from "../tabs/login-changes.ts";
import { streamName, tabPorts } from "../tabs/tab-ports.ts";
import { type Reading, readRounds } from "./read-rounds.ts";
import { type FeedListener, shareWatch } from "./shared-watch.ts";

export interface Feed extends Reading {
  /** Chooses the credentials. It is called again after each restart. */
  readonly target: () => StreamTarget;
  /** Called before each `target` is used. It calls `restart` for new credentials, until the returned function is called. */
  readonly onRestart: (restart: () => void) => () => void;
  readonly onState: FeedListener["onState"];
}

/** Runs until `signal` is aborted. Throws `JangadaError` on a non-retryable error. */
export async function runFeed(feed: Feed, signal: AbortSignal): Promise<void> {
  for await (const period of page.document === undefined ? [signal] : activePeriods(signal)) {
    while (!period.aborted) {
      const target = feed.target();
      const turn = new AbortController();
      const restart = (): void => turn.abort();
      const hasCookie = page.location !== undefined && usesCookie(target.credentials);
      const stops = [feed.onRestart(restart), ...(hasCookie ? [onLoginChange(restart)] : [])];
      period.addEventListener("abort", restart);
      try {
        await runTurn(feed, target, turn.signal);
      } catch (failure) {
        if (!(failure instanceof IdentityChanged)) throw failure;
        await failure.pause(turn.signal);
      } finally {
        period.removeEventListener("abort", restart);
        for (const stop of stops) stop();
      }
    }
  }
}

async function runTurn(feed: Feed, target: StreamTarget, signal: AbortSignal): Promise<void> {
  const { nodes, filters, credentials, mayShareWithTabs } = target;
  const { onState } = feed;
  if (tabPorts === undefined || !mayShareWithTabs) return readRounds(feed, target, { onState }, signal);
  const { token } = credentials;
  const pinned: PinnedIdentity =
    typeof token === "string" ? { key: token } : await pinIdentity(nodes.current, credentials, signal);
  const lead = (listener: FeedListener, ending: AbortSignal): Promise<void> =>
    readRounds(feed, target, listener, ending, pinned.check?.(ending));
  if (pinned.key === undefined) return lead({ onState }, signal);
  const name = streamName(nodes, pinned.key, filters, feed.more);
  return shareWatch(
    { name, ports: tabPorts, copy: feed.copy, questions: feed.questions, lead, onState },
    signal,
  );
}
