/** What a host program and the thread of its node tell each other. All of it survives a structured clone. */
import type { GivenMemory } from "../base/limits/limits.js";
import type { LogLine } from "../base/runtime/logger.js";
import type { LoginQuestion } from "../services/security/login-question.js";
import type { Addresses, Role } from "./broker.js";

export interface ThreadData {
  /** The user's values by the names of the options, not yet checked. */
  readonly settings: Readonly<Record<string, unknown>>;
  readonly memory: GivenMemory;
  /** The options of Node in the host, which the thread does not see. */
  readonly hostFlags: string;
  readonly hasAuthenticate: boolean;
  /** One shared counter: the log lines that the host has yet to take. `null` if the host has no logger. */
  readonly waitingLines: Int32Array | null;
}

export interface Failure {
  readonly code: string;
  readonly message: string;
  /** Only of an error that is a fault of Jangada. */
  readonly stack?: string | undefined;
}

export type FromThread =
  | { readonly kind: "ready"; readonly addresses: Addresses; readonly secret: string }
  | { readonly kind: "log"; readonly line: LogLine }
  /** For a host without a logger. */
  | { readonly kind: "warning"; readonly text: string }
  | { readonly kind: "role"; readonly role: Role }
  | { readonly kind: "question"; readonly id: number; readonly question: LoginQuestion }
  /** The node no longer waits for this answer. */
  | { readonly kind: "withdrawn"; readonly id: number }
  /** The node has to stop, or did not stop cleanly. */
  | { readonly kind: "failed"; readonly failure: Failure }
  /** The node has closed what it can, and the thread ends next. */
  | { readonly kind: "ended" };

export type ToThread =
  | { readonly kind: "stop" }
  | { readonly kind: "role" }
  | { readonly kind: "answer"; readonly id: number; readonly answer: unknown }
  | { readonly kind: "no-answer"; readonly id: number; readonly name: string; readonly reason: string };
