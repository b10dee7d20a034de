/** `jangada/server`: runs a node in a thread of the caller's process. docs/embedding.md is its manual. */
import { EventEmitter } from "node:events";
import { Jangada } from "jangada";
import { type Broker, BrokerError, type BrokerLogger, type BrokerOptions, type Role } from "./broker.js";
import { DirectFetch } from "./direct-fetch.js";
import { log } from "./log.js";
import { NodeThread, type Ready, threadScript } from "./node-thread.js";
import { checkedOptions } from "./options.js";
import { warnOfRestartLoop } from "./restart-loop.js";
import { makeTemporaryFolder, removeTemporaryFolder } from "./temporary-folder.js";

export type {
  Authenticate,
  LoginAnswer,
  LoginGrant,
  LoginQuestion,
} from "../services/security/login-question.js";
export {
  type Broker,
  BrokerError,
  type BrokerEvents,
  type BrokerLogger,
  type BrokerOptions,
  type Role,
} from "./broker.js";
export type { BrokerSettings } from "./settings.js";

/**
 * Starts a broker, and resolves when it takes clients. Without options it has a temporary folder and free ports on loopback, and writes
 * no log. It keeps the process alive until it is closed. Rejects with `BrokerError`, or with the reason of `signal`, and leaves nothing behind then.
 */
export async function startBroker(options: BrokerOptions = {}): Promise<Broker> {
  const checked = checkedOptions(options);
  const { settings, logger, signal } = checked;
  const script = threadScript();
  signal?.throwIfAborted();
  warnOfRestartLoop(settings["dataDir"]);
  const isEdge = (options.edgeOf?.toString() ?? "") !== "";
  const folder = isEdge || "dataDir" in settings ? null : await makeTemporaryFolder();
  const tidy = async (): Promise<void> => (folder === null ? undefined : removeTemporaryFolder(folder));
  let thread: NodeThread;
  try {
    thread = new NodeThread(script, {
      ...checked,
      settings: { ...settings, ...(folder && { dataDir: folder }) },
    });
  } catch (error) {
    await tidy();
    throw error;
  }
  const ended = thread.ended.finally(tidy);
  const ready = await readyUnlessAborted(thread, signal);
  if (ready !== null) {
    const dataDir = isEdge ? null : (folder ?? String(settings["dataDir"]));
    return Object.assign(new RunningBroker(thread, ready, ended, logger), ready.addresses, { dataDir });
  }
  const failure = await ended;
  signal?.throwIfAborted();
  throw failure;
}

async function readyUnlessAborted(
  thread: NodeThread,
  signal: AbortSignal | undefined,
): Promise<Ready | null> {
  const stop = (): void => thread.stop();
  signal?.addEventListener("abort", stop);
  if (signal?.aborted) stop();
  const ready = await thread.ready;
  signal?.removeEventListener("abort", stop);
  return signal?.aborted ? null : ready;
}

class RunningBroker extends EventEmitter {
  readonly client: Jangada;
  readonly #thread: NodeThread;
  /** Resolves after the events, with a failure that no event has told. */
  readonly #closed: Promise<BrokerError | null>;
  #isCloseAsked = false;

  constructor(
    thread: NodeThread,
    { addresses, secret }: Ready,
    ended: Promise<BrokerError | null>,
    logger: BrokerLogger | undefined,
  ) {
    super();
    const direct = new DirectFetch();
    this.client = new Jangada(addresses.url, { token: secret, fetch: direct.fetch });
    this.#thread = thread;
    this.#closed = ended.then(async (failure) => {
      await this.client.close();
      direct.close();
      const isTold = failure !== null && !this.#isCloseAsked;
      // Outside this promise, so that a listener's exception is the host's own and does not fail `close`.
      queueMicrotask(() => {
        if (isTold) this.#tell(failure, logger);
        this.emit("close");
      });
      return isTold ? null : failure;
    });
  }

  readonly role = async (): Promise<Role> => {
    const role = await this.#thread.role();
    if (role === null) throw new BrokerError("closed", "the broker is closed");
    return role;
  };

  /** Bound, so that it can be handed to `afterAll` or `process.once`. */
  readonly close = async (): Promise<void> => {
    this.#isCloseAsked = true;
    // First, so that the client's readers end quietly and do not take the stop for a failure.
    await this.client.close();
    this.#thread.stop();
    const failure = await this.#closed;
    if (failure !== null) throw failure;
  };

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #tell(error: BrokerError, logger: BrokerLogger | undefined): void {
    const { code, message, cause } = error;
    const facts = { code, ...(cause instanceof Error && { stack: cause.stack }) };
    if (logger !== undefined)
      log(logger, { level: "fatal", facts, text: `the broker has stopped: ${message}` });
    if (this.listenerCount("error") > 0) this.emit("error", error);
    else process.emitWarning(error);
  }
}
