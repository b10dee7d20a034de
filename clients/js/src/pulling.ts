/** A worker's loop: pulls a consumer's jobs across lost connections, and holds their leases while it has them. */
import { Crew, type Turn } from "./crew.js";
import { JangadaError } from "./errors.js";
import { type Answer, EXTENSIONS_PER_LEASE, GIVE_BACK, type Lease, Leases, type SendAcks } from "./leases.js";
import { checkedRecord } from "./message.js";
import { pause } from "./retry.js";
import { shaped } from "./shape.js";
import type * as Wire from "./wire.js";

/** Where `pulling` gets its jobs. The command line has a source of its own, with its logins and TLS. */
export interface JobSource {
  /** One request, which the node may hold for `waitSeconds`. Resolves with the answer's JSON. */
  pull(waitSeconds: number): Promise<unknown>;
  readonly ack: SendAcks;
  /** Shared by the loops of one worker. */
  readonly crew?: Crew;
  onOpen(): void;
  /** A pull has brought jobs, which are held until `held` resolves. `abandon` gives them back. */
  onHold?(held: Promise<void>, abandon: () => Promise<void>): void;
  /** A pull has found no job. */
  onEmpty?(): void;
  /** Returns the wait before the next pull in milliseconds, or throws to give up. `attempt` counts failures in a row. */
  onLost(attempt: number, failure: JangadaError): number;
}

/** A job in the hands of the loop's body. */
export interface HeldJob extends Pick<Lease, "record" | "receipt" | "attempt"> {
  readonly lost: AbortSignal;
  /** Resolves with false for a stale receipt. */
  answer(answer: Answer): Promise<boolean>;
  /** Answers by a transaction, which `commit` sends. */
  finish(commit: () => Promise<unknown>): Promise<void>;
  /** A node has refused the receipt. */
  lose(): void;
  /** The job keeps its lease, but nothing works on it, so no other loop needs to wait for it. */
  setAside(): void;
}

/** Below the 30 s after which many proxies end a silent request. */
const WAIT_SECONDS_MAX = 25;
/** A node that stops, or a proxy, may end each wait at once. */
const EMPTY_PULL_MS_MIN = 250;
const LEFT: Answer = { outcome: "retry", reason: "the worker left its loop without an answer" };

/** `consumers/NAME` followed by `rest`. Throws `invalid_request` for a name that a URL would drop. */
export function consumerPath(name: string, rest = ""): string {
  if (/^\.{0,2}$/.test(name ?? ""))
    throw new JangadaError("invalid_request", "a consumer's name begins with a letter or a digit");
  return `consumers/${encodeURIComponent(name)}${rest}`;
}

/**
 * Ends when `signal` is aborted or the caller leaves, after all answers were sent. A job is extended until it is
 * answered or the next one is asked for.
 */
export async function* pulling(source: JobSource, signal?: AbortSignal): AsyncGenerator<HeldJob, void, void> {
  const { crew = new Crew() } = source;
  let hasLeft = false;
  const isOver = (): boolean => hasLeft || signal?.aborted === true;
  const leases = new Leases(source.ack, isOver);
  let inHand: Lease | undefined;
  try {
    for await (const { pulled, ackWaitSeconds } of pulls(source, crew, signal)) {
      const held = leases.hold(pulled, ackWaitSeconds);
      source.onHold?.(held, () => leases.abandon());
      const turn = await admit(pulled, held, leases, crew, signal);
      for (const lease of pulled) {
        await leases.extendIfDue();
        if (isOver()) return;
        if (!leases.has(lease)) continue;
        inHand = lease;
        const { record, receipt, attempt, lost } = lease;
        yield {
          record,
          receipt,
          attempt,
          lost: lost.signal,
          answer: (answer) => leases.answer(lease, answer),
          finish: (commit) => leases.finish(lease, commit),
          lose: () => leases.lose(lease),
          setAside: turn.end,
        };
        inHand = undefined;
        leases.drop(lease);
      }
    }
  } finally {
    hasLeft = true;
    if (inHand !== undefined) void leases.answer(inHand, LEFT);
    await leases.giveBack();
  }
}

interface Pull {
  readonly pulled: readonly Lease[];
  readonly ackWaitSeconds: number;
}

/** Gives back the jobs of a pull that may not run now, and waits until the others may. */
async function admit(
  pulled: readonly Lease[],
  held: Promise<void>,
  leases: Leases,
  crew: Crew,
  signal?: AbortSignal,
): Promise<Turn> {
  const alone = pulled.find(({ isAlone }) => isAlone);
  const turn = crew.begin(alone !== undefined);
  void held.then(turn.end);
  if (turn.isUnwelcome) await leases.giveBack();
  else if (alone !== undefined) {
    const others = pulled.filter((lease) => lease !== alone);
    await Promise.allSettled(others.map((lease) => leases.answer(lease, GIVE_BACK)));
    await turn.ready(signal);
  }
  return turn;
}

async function* pulls(
  source: JobSource,
  crew: Crew,
  signal: AbortSignal | undefined,
): AsyncGenerator<Pull, void, void> {
  const isOver = (): boolean => signal?.aborted === true;
  let isOpen = false;
  let failures = 0;
  let waitSeconds = 0;
  while (!isOver()) {
    const startMs = performance.now();
    const wasOpen = isOpen;
    let pull: Pull;
    try {
      // The first pull at a node does not wait, so that the caller learns at once that the node serves it.
      pull = pullIn(await crew.pull(() => source.pull(wasOpen ? waitSeconds : 0), signal));
    } catch (failure) {
      if (isOver()) return;
      if (!(failure instanceof JangadaError)) throw failure;
      isOpen = false;
      failures += 1;
      await pause(source.onLost(failures, failure), signal);
      continue;
    }
    isOpen = true;
    failures = 0;
    waitSeconds = waitSecondsFor(pull);
    if (!wasOpen) source.onOpen();
    if (pull.pulled.length > 0) {
      yield pull;
      continue;
    }
    source.onEmpty?.();
    if (wasOpen) await pause(Math.max(0, startMs + EMPTY_PULL_MS_MIN - performance.now()), signal);
  }
}

/**
 * The pulls of a frozen worker must end before its leases do. Otherwise each of its idle loops would get the job in turn,
 * and use up the attempts while a healthy worker waits.
 */
function waitSecondsFor({ ackWaitSeconds }: Pull): number {
  const leftAtExtension = ackWaitSeconds - ackWaitSeconds / EXTENSIONS_PER_LEASE;
  return Math.min(WAIT_SECONDS_MAX, Math.max(1, Math.floor(leftAtExtension)));
}

/** Throws `bad_answer`. */
function pullIn(answer: unknown): Pull {
  const { messages, ackWaitSeconds } = shaped<Wire.Pulled>(answer, {
    messages: "object",
    ackWaitSeconds: "number",
  });
  const pulled = messages.map((message): Lease => {
    const { receipt, attempt, alone, ...record } = shaped<Wire.PulledJob>(message, {
      receipt: "string",
      attempt: "number",
    });
    return {
      record: checkedRecord(record),
      receipt,
      attempt,
      isAlone: alone === true,
      lost: new AbortController(),
    };
  });
  return { pulled, ackWaitSeconds };
}
