/**
 * Lets browser tabs with the same watch share its stream. The tab that holds a Web Lock reads it, and broadcasts each
 * round. A tab that is new, or has missed a round, asks that tab for all values.
 */
import type { ConnectionState } from "../streams/follow.ts";
import type { Round } from "../streams/stream-item.ts";
import { HELLO_MS_MAX, TabElection } from "../tabs/tab-election.ts";
import type { TabPorts } from "../tabs/tab-ports.ts";
import type { Questions } from "./questions.ts";
import type { RetainedCopy } from "./retained-copy.ts";

export interface FeedListener {
  readonly onState: (state: ConnectionState) => void;
  /** Called after a round was applied to the copy, whose id was `after`. */
  readonly onRound?: (round: Round, after: string | undefined) => void;
  readonly onIdle?: () => void;
}

type TabMessage =
  | { readonly kind: "hello" }
  | { readonly kind: "question"; readonly id: string }
  | { readonly kind: "round"; readonly round: Round; readonly after?: string | undefined }
  /** It also shows that the leading tab is not frozen. */
  | { readonly kind: "state"; readonly state: ConnectionState | undefined };

interface SharedWatch {
  readonly name: string;
  readonly ports: TabPorts;
  readonly copy: RetainedCopy;
  readonly questions: Questions;
  /** Reads from the nodes until `signal` is aborted. */
  readonly lead: (listener: FeedListener, signal: AbortSignal) => Promise<void>;
  readonly onState: FeedListener["onState"];
}

/** Keeps the copy up to date until `signal` is aborted. Throws what `lead` throws, and another tab then leads. */
export async function shareWatch(
  { name, ports, copy, questions, lead, onState }: SharedWatch,
  signal: AbortSignal,
): Promise<void> {
  let state: ConnectionState | undefined;
  /** Whether the copy has had every round since it got all values. */
  let isInStep = false;
  /** Whether the leader has yet to answer a `hello`. Its answer ends with the state. */
  let isAsking = false;
  let outcome: Promise<void> | undefined;
  const post = (message: TabMessage): void => {
    if (!signal.aborted) channel.postMessage(message);
  };
  const show = (next: ConnectionState | undefined): void => {
    if (next === undefined || JSON.stringify(next) === JSON.stringify(state)) return;
    if (next.state === "open" && !isInStep) return;
    state = next;
    onState(next);
  };
  const listener: FeedListener = {
    onState(next) {
      show(next);
      post({ kind: "state", state });
    },
    onRound(round, after) {
      isInStep = true;
      post({ kind: "round", round, after });
    },
    onIdle: () => post({ kind: "state", state }),
  };
  const answerHello = (): void => {
    const round = isInStep ? copy.snapshot() : undefined;
    if (round !== undefined) post({ kind: "round", round });
    post({ kind: "state", state: round === undefined && state?.state === "open" ? undefined : state });
  };
  const ask = (): void => {
    isAsking = true;
    post({ kind: "hello" });
  };
  const follow = (message: Extract<TabMessage, { readonly kind: "round" | "state" }>): void => {
    clearTimeout(unanswered);
    election.onHeard();
    if (message.kind === "round") {
      const { round, after } = message;
      isInStep = (round.isReset || (isInStep && after === copy.id)) && copy.apply(round);
      if (!isInStep && !isAsking) ask();
      return;
    }
    isAsking = false;
    // A new leader's first round may not have had all values.
    if (message.state?.state === "open" && !isInStep) ask();
    show(message.state);
  };
  const receive = (message: TabMessage): void => {
    if (!election.isLeader) {
      if (message.kind === "round" || message.kind === "state") follow(message);
    } else if (message.kind === "hello") answerHello();
    else if (message.kind === "question") questions.ask(message.id);
  };
  const channel = ports.channel(name, (message) => receive(message as TabMessage));
  const election = new TabElection(ports.locks, name, (ending) => {
    clearTimeout(unanswered);
    outcome = lead(listener, ending);
    return outcome.catch(() => undefined);
  });
  const unanswered = setTimeout(() => election.takeOver(), HELLO_MS_MAX);
  const stopAsking = questions.listen((id) => election.isLeader || post({ kind: "question", id }));
  ask();
  await election.take(signal);
  stopAsking();
  clearTimeout(unanswered);
  channel.close();
  // A sandboxed page may not request locks.
  return outcome ?? lead({ onState }, signal);
}
