/** Runs a program on the real client, through its public API only, and records what happens. */
import { setImmediate as microtasksDone } from "node:timers/promises";
import type { Jangada } from "../../clients/js/src/index.ts";
import { FakeNetwork } from "./fake-network.ts";
import { USED_KEY } from "./fake-node.ts";
import { FakeRuntime, PAGE_ORIGIN } from "./fake-runtime.ts";
import { FakeTokens } from "./fake-tokens.ts";
import { type Call, type Failure, History, NEVER, placesOf } from "./history.ts";
import type { ClientFactory } from "./load-client.ts";
import type { CallStep, Program, Step } from "./program.ts";
import { payloadOf } from "./wire.ts";

const DEFAULT_TIMEOUT_MS = 60_000;

type Writer = Pick<Jangada, CallStep["method"]>;
/** Releases before 1.3 have no `as`. Their programs make those calls as the client itself, or skip them. */
type Client = Writer &
  Pick<Jangada, "close" | "reauthenticate"> & {
    as?(token: string | (() => string | Promise<string>)): Writer;
  };

export async function runProgram(
  factory: ClientFactory,
  seed: number,
  program: Program,
  trace?: (line: string) => void,
): Promise<History> {
  const history = new History(program);
  const runtime = new FakeRuntime(seed, history, trace);
  const onUnhandled = (reason: unknown): void =>
    void history.defects.push(["once/unhandled", String(reason)]);
  process.on("unhandledRejection", onUnhandled);
  try {
    new Application(factory, runtime, history).start();
    if (!(await runtime.run())) history.defects.push(["once/endless", "the client never stops"]);
  } finally {
    process.off("unhandledRejection", onUnhandled);
    runtime.context.disable();
  }
  return history;
}

class Application {
  readonly #runtime: FakeRuntime;
  readonly #history: History;
  readonly #tokens: FakeTokens;
  readonly #network: FakeNetwork;
  readonly #client: Client;
  readonly #views = new Map<number, Writer>();

  constructor(factory: ClientFactory, runtime: FakeRuntime, history: History) {
    this.#runtime = runtime;
    this.#history = history;
    this.#tokens = new FakeTokens(runtime, history);
    this.#network = new FakeNetwork(runtime, history, this.#tokens);
    const { credentials, nodeCount, isPage, isCrossOrigin } = history.program;
    const nodes = Array.from({ length: nodeCount }, (_, nth) =>
      isPage && !isCrossOrigin ? PAGE_ORIGIN : `https://node${nth}.test`,
    );
    const options =
      credentials === "fetch"
        ? { fetch: this.#network.fetchWithCredentials }
        : { token: credentials === "fixed" ? this.#tokens.fixed(0).text : this.#tokens.functionFor() };
    this.#listenForPagehide(true);
    this.#client = new (factory(runtime.globals(this.#network.fetch)))(nodes, options);
    this.#listenForPagehide(false);
  }

  /** Schedules the steps. Those that have the same time run in one task, as in a loop without `await`. */
  start(): void {
    const { steps } = this.#history.program;
    for (const atMs of new Set(steps.map((step) => step.atMs))) {
      const due = steps.filter((step) => step.atMs === atMs);
      this.#runtime.after(atMs, "application", async () => {
        for (const step of due) {
          if (step.do === "pagehide") await this.#hide(step.backAfterMs);
          else this.#take(step);
        }
      });
    }
  }

  #listenForPagehide(isFirst: boolean): void {
    for (const step of this.#history.program.steps)
      if (step.do === "pagehide" && step.isFirst === isFirst)
        this.#runtime.listen("pagehide", () => {
          for (const call of step.calls) this.#call(call);
        });
  }

  #take(step: Exclude<Step, { readonly do: "pagehide" }>): void {
    if (this.#runtime.isHidden) {
      this.#runtime.after(0, "application", () => this.#take(step));
      return;
    }
    if (step.do === "call") {
      this.#call(step);
      return;
    }
    this.#runtime.log(() => JSON.stringify({ ...step, atMs: undefined }));
    if (step.do === "close") void this.#close(step.timeoutMs);
    else if (step.do === "changeUser") {
      if (step.revokes) this.#tokens.expire(step.caller);
      this.#tokens.changeUser(step.caller);
      this.#history.userChangedAtMs = this.#runtime.nowMs;
    } else this.#tokens[step.do](step.caller);
    if (step.do === "changeUser" || step.do === "join") this.#client.reauthenticate();
  }

  async #hide(backAfterMs: number | undefined): Promise<void> {
    const runtime = this.#runtime;
    this.#history.hiddenAtMs = runtime.nowMs;
    // The calls that were made just before belong to an earlier task.
    await microtasksDone();
    if (this.#history.program.browser === "firefox") {
      this.#network.cancelPlainRequests();
      await microtasksDone();
    }
    await runtime.dispatch("pagehide");
    if (backAfterMs === undefined || this.#history.program.browser === "firefox")
      this.#network.cancelPlainRequests();
    if (backAfterMs === undefined) return;
    runtime.after(backAfterMs, "network", () => {
      this.#history.shownAtMs = runtime.nowMs;
      return runtime.dispatch("pageshow");
    });
  }

  async #close(timeoutMs: number | undefined): Promise<void> {
    const runtime = this.#runtime;
    this.#history.closedAtMs = runtime.nowMs;
    await this.#client.close(timeoutMs === undefined ? {} : { timeoutMs });
    runtime.log(() => "close() has resolved");
    runtime.after(0, "network", async () => {
      await microtasksDone();
      const timers = runtime.clientTimerCount;
      const requests = this.#network.openRequestCount;
      if (timers + requests > 0)
        this.#history.defects.push([
          "once/left-after-close",
          `${timers} timers and ${requests} requests are left`,
        ]);
    });
  }

  #viewOf(caller: number): Writer | undefined {
    const { keepsViews, viewToken } = this.#history.program;
    const view =
      this.#views.get(caller) ??
      this.#client.as?.(
        viewToken === "string" ? this.#tokens.fixed(caller).text : this.#tokens.functionFor(caller),
      );
    if (keepsViews && view !== undefined) this.#views.set(caller, view);
    return view;
  }

  #call(step: CallStep): void {
    const runtime = this.#runtime;
    const { calls, program } = this.#history;
    const view = step.inView ? this.#viewOf(step.caller) : undefined;
    if (view === undefined && step.caller > 0 && (program.isPage || program.credentials === "fixed")) return;
    const hasToken = view === undefined ? program.credentials !== "function" : program.viewToken === "string";
    const call: Call = {
      id: calls.length,
      step,
      atMs: runtime.nowMs,
      timeoutMs: step.timeoutMs ?? DEFAULT_TIMEOUT_MS,
      view,
      user: this.#tokens.userOf(step.caller),
      token: hasToken ? this.#tokens.fixed(step.caller) : undefined,
      tokenAtMs: hasToken ? runtime.nowMs : NEVER,
      tokenCalls: [],
      attempts: [],
      stored: [],
      abortedAtMs: NEVER,
      settledAtMs: NEVER,
    };
    calls.push(call);
    runtime.log(() => `call #${call.id}: ${describe(call)}`);
    const settle = (outcome: Pick<Call, "result" | "failure">): void => {
      Object.assign(call, outcome, { settledAtMs: runtime.nowMs });
      runtime.log(() => `#${call.id} ${outcome.result ? "resolves" : "REJECTS"}: ${JSON.stringify(outcome)}`);
    };
    const signal = this.#signalFor(call);
    runtime.context
      .run(call, () => write(view ?? this.#client, call, signal))
      .then(
        (result) => settle({ result }),
        (thrown: unknown) => settle({ failure: failureOf(thrown) }),
      );
  }

  #signalFor(call: Call): AbortSignal | undefined {
    if (call.step.abortAfterMs === undefined) return undefined;
    const controller = new AbortController();
    this.#runtime.after(call.step.abortAfterMs, "application", () => {
      if (call.settledAtMs !== NEVER) return;
      call.abortedAtMs = this.#runtime.nowMs;
      this.#runtime.log(() => `abort #${call.id}`);
      controller.abort();
    });
    return controller.signal;
  }
}

/** Returns the idempotency key that the application gives a call. */
export function ownKeyOf({ id, step }: Call): string | undefined {
  return step.key && `${step.key === "used" ? USED_KEY : "own-"}${id}`;
}

/** Makes a call, and returns the ids and offsets in its result. */
async function write(writer: Writer, call: Call, signal: AbortSignal | undefined): Promise<string> {
  const { method, topics, bytes, retain, ordered, timeoutMs } = call.step;
  const idempotencyKey = ownKeyOf(call);
  const options = {
    ...(signal && { signal }),
    ...(idempotencyKey && { idempotencyKey }),
    ...(ordered !== undefined && { ordered }),
    ...(timeoutMs !== undefined && { timeoutMs }),
  };
  const topic = topics[0]!;
  const payload = payloadOf(call.id, bytes);
  if (method === "publish") return placesOf([await writer.publish(topic, payload, { ...options, retain })]);
  if (method === "patch") return placesOf([await writer.patch(topic, { text: payload }, options)]);
  if (method === "publishBatch") {
    const { firstId, firstOffset } = await writer.publishBatch(topic, [payload], { ...options, retain });
    return placesOf([{ id: firstId, offset: firstOffset }]);
  }
  const publish = topics.map((name) => ({ topic: name, payload, retain }));
  const { published } = await writer.transaction({ publish }, options);
  return placesOf(published.filter((it) => "id" in it));
}

function failureOf(thrown: unknown): Failure {
  const { name, code, status, mayBeDone } = Object(thrown);
  return {
    code: name === "JangadaError" ? code : undefined,
    status,
    mayBeDone: !!mayBeDone,
    text: String(thrown),
  };
}

function describe({ user, view, step }: Call): string {
  const { method, topics, bytes, retain, key, ordered, timeoutMs } = step;
  const options = JSON.stringify({ bytes, retain: retain || undefined, key, ordered, timeoutMs });
  return `${user}${view ? " in a view" : ""} ${method} ${topics.join("+")} ${options}`;
}
