/** Finds out whom a browser's session cookie stands for, because only tabs with the same permissions may share a stream. */
import { identityAt } from "../authentication/login.ts";
import { isRetryable } from "../base/errors.ts";
import { fullJitterMs, pause } from "../base/retry.ts";
import type { Credentials } from "../credentials/credentials.ts";
import { Nodes } from "../requests/nodes.ts";

const RESTART_MS_MAX = 1_000;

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
  return {
    key,
    check: (ending) => async (node) => {
      const now = await fetchKey(node, credentials, ending).catch((failure: unknown) => {
        if (key !== undefined && isRetryable(failure)) throw failure;
      });
      if (now !== key) throw new IdentityChanged();
    },
  };
}

async function fetchKey(node: URL, credentials: Credentials, signal: AbortSignal): Promise<string | null> {
  const { open, user, admin, read, denied } = await identityAt(new Nodes([node]), { credentials, signal }, 0);
  return open ? null : JSON.stringify([user, admin, [...read].sort(), ...(denied?.read ?? [])]);
}
