/** Finds out whom a browser's session cookie stands for, because only tabs with the same permissions may share a stream. */
import { identityAt } from "../authentication/login.ts";
import { isRetryable } from "../base/errors.ts";
import { fullJitterMs, pause } from "../base/retry.ts";
import type { Credentials } from "../credentials/credentials.ts";
import { Nodes } from "../requests/nodes.ts";
import { onLoginChange } from "../tabs/login-changes.ts";

const RESTART_MS_MAX = 1_000;
/** How long after the response a stream's first connection needs no second request. */
const FRESH_MS = 1_000;

/** The unanswered requests, by credentials and node. The streams of a page that is rendered share them. */
const requests = new WeakMap<Credentials, Map<string, Promise<string | null>>>();

export class IdentityChanged extends Error {
  /** Waits before a restart. Nodes behind a load balancer may briefly disagree, which would cause a tight loop. */
  pause(signal: AbortSignal): Promise<void> {
    return pause(fullJitterMs(1, RESTART_MS_MAX), signal);
  }
}

export interface PinnedIdentity {
  /**
   * The user and the read permissions as one string, or `null` if the cluster has no access control. It is
   * `undefined` if the node is down or a proxy blocks the route, and the tab must then not share.
   */
  readonly key: string | null | undefined;
  /** Returns a function to call before connecting to a node. It throws `IdentityChanged` if the key differs there. */
  readonly check?: (signal: AbortSignal) => (node: URL) => Promise<void>;
}

export async function pinIdentity(
  first: URL,
  credentials: Credentials,
  signal: AbortSignal,
): Promise<PinnedIdentity> {
  const key = await fetchKey(first, credentials, signal).catch(() => undefined);
  let freshUntilMs = performance.now() + FRESH_MS;
  return {
    key,
    check: (ending) => async (node) => {
      const isFresh = node.href === first.href && performance.now() < freshUntilMs;
      freshUntilMs = 0;
      if (isFresh) return;
      const now = await fetchKey(node, credentials, ending).catch((failure: unknown) => {
        if (key !== undefined && isRetryable(failure)) throw failure;
      });
      if (now !== key) throw new IdentityChanged();
    },
  };
}

function fetchKey(node: URL, credentials: Credentials, signal: AbortSignal): Promise<string | null> {
  const byNode = requests.get(credentials) ?? new Map<string, Promise<string | null>>();
  requests.set(credentials, byNode);
  const { href } = node;
  const request = byNode.get(href) ?? requestKey(node, credentials);
  if (!byNode.has(href)) {
    // A request from before a login may be answered for the previous user.
    const forget = (): void => {
      if (byNode.get(href) === request) byNode.delete(href);
      stopListening();
    };
    const stopListening = onLoginChange(forget);
    byNode.set(href, request);
    request.then(forget, forget);
  }
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason);
    if (signal.aborted) return abort();
    signal.addEventListener("abort", abort);
    request.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

async function requestKey(node: URL, credentials: Credentials): Promise<string | null> {
  const { open, user, admin, read, denied } = await identityAt(new Nodes([node]), { credentials }, 0);
  return open ? null : JSON.stringify([user, admin, [...read].sort(), ...(denied?.read ?? [])]);
}
