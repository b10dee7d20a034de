/**
 * The messages between an embedding application and its broker's thread. All of them can be
 * structured-cloned.
 */
import type { GivenMemory } from "../base/limits/limits.ts";
import type { LogLine } from "../base/runtime/logger.ts";
import type { LoginQuestion } from "../services/security/login-question.ts";
import type { Addresses, Role } from "./broker.ts";

export interface ThreadData {
  /** The settings passed to `startBroker`, keyed by option name and not yet validated. */
  readonly settings: Readonly<Record<string, unknown>>;
  readonly memory: GivenMemory;
  /**
   * The Node.js flags of the application that embeds the broker. The broker's thread needs them to work out
   * its real heap limit, because a flag such as `--max-old-space-size` overrides the thread's own limit.
   */
  readonly hostFlags: string;
  readonly hasAuthenticate: boolean;
  /**
   * A counter in shared memory of the log lines that the application has not received yet, or `null` if it
   * has no logger.
   */
  readonly waitingLines: Int32Array | null;
}

export interface ThreadFailure {
  readonly code: string;
  readonly message: string;
  /** The stack trace. It is set only for unexpected errors, which indicate a bug in Jangada. */
  readonly stack?: string | undefined;
}

export type FromThread =
  | { readonly kind: "ready"; readonly addresses: Addresses; readonly secret: string }
  | { readonly kind: "log"; readonly line: LogLine }
  /** A warning to emit as a process warning, because the application has no logger. */
  | { readonly kind: "warning"; readonly text: string }
  | { readonly kind: "role"; readonly role: Role }
  | { readonly kind: "question"; readonly id: number; readonly question: LoginQuestion }
  /**
   * Cancels the authentication request with this id, because the node is no longer waiting for its result.
   */
  | { readonly kind: "withdrawn"; readonly id: number }
  /** Reports a fatal error of the node, or an unclean shutdown. */
  | { readonly kind: "failed"; readonly failure: ThreadFailure }
  /** Reports that the node has finished shutting down, and that the thread is about to exit. */
  | { readonly kind: "ended" };

export type ToThread =
  | { readonly kind: "stop" }
  | { readonly kind: "role" }
  | { readonly kind: "answer"; readonly id: number; readonly answer: unknown }
  | { readonly kind: "no-answer"; readonly id: number; readonly name: string; readonly reason: string };
