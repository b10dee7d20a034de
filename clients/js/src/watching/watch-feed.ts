/** Keeps a copy of retained messages up to date, through reconnects, new credentials and a page's life cycle. */
import { page } from "../browser/page.ts";
import { usesCookie } from "../credentials/credentials.ts";
import { follow } from "../streams/follow.ts";
import { activePeriods } from "../streams/page-lifecycle.ts";
import type { StreamParameters } from "../streams/stream-options.ts";
import { IdentityChanged, type PinnedIdentity, pinIdentity } from "../subscribing/cookie-identity.ts";
import type { StreamTarget } from "../subscribing/stream-target.ts";
import { onLoginChange } from "../tabs/login-changes.ts";
import { streamName, tabPorts } from "../tabs/tab-ports.ts";
import type { RetainedCopy } from "./retained-copy.ts";
import { type FeedListener, shareWatch } from "./shared-watch.ts";

export interface Feed {
  readonly copy: RetainedCopy;
  readonly more: StreamParameters;
  /** Chooses the credentials. It is called again after each restart. */
  readonly target: () => StreamTarget;
  /** Calls `restart` when the application has new credentials, until the returned function is called. */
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
  if (tabPorts === undefined || !mayShareWithTabs) return read(feed, target, { onState }, signal);
  const { token } = credentials;
  const pinned: PinnedIdentity =
    typeof token === "string" ? { key: token } : await pinIdentity(nodes.current, credentials, signal);
  const lead = (listener: FeedListener, ending: AbortSignal): Promise<void> =>
    read(feed, target, listener, ending, pinned.check?.(ending));
  if (pinned.key === undefined) return lead({ onState }, signal);
  const name = streamName(nodes, pinned.key, filters, feed.more);
  return shareWatch({ name, ports: tabPorts, copy: feed.copy, lead, onState }, signal);
}

/** Reads from the nodes. A connection counts as open only once its values have arrived. */
async function read(
  { copy, more }: Feed,
  target: StreamTarget,
  listener: FeedListener,
  signal: AbortSignal,
  beforeConnecting?: (node: URL) => Promise<void>,
): Promise<void> {
  const { nodes, filters, credentials } = target;
  let opened: Parameters<FeedListener["onState"]>[0] | undefined;
  const onConnection: FeedListener["onState"] = (state) => {
    target.noteState(state);
    opened = state.state === "open" ? state : undefined;
    if (opened === undefined) listener.onState(state);
  };
  const request = { filters, credentials, more, retained: false, signal };
  while (!signal.aborted) {
    const start = copy.id === undefined ? "live" : { after: copy.id };
    for await (const item of follow(nodes, request, start, onConnection, beforeConnecting)) {
      if (item.kind === "idle") listener.onIdle?.();
      if (item.kind !== "round") continue;
      const after = copy.id;
      if (!copy.apply(item)) break;
      listener.onRound?.(item, after);
      if (opened !== undefined) listener.onState(opened);
      opened = undefined;
    }
  }
}
