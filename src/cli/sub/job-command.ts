/** Runs the command of `--exec` for one job. Nothing of a message ever becomes part of the command's text. */
import { type ChildProcess, type SpawnOptions, spawn, spawnSync } from "node:child_process";
import { type MessageRecord, TopicMessage } from "../../../clients/js/src/message.js";
import { ConfigError } from "../../errors.js";
import { oneLine } from "../base/output.js";

const IS_WINDOWS = process.platform === "win32";
const SHELL = "/bin/sh";
/**
 * Node gives a child a socket, which a program cannot open as /dev/stdin, so `cat` makes a real pipe of it. The trap makes
 * this shell outlive a signal, and wait for the command.
 */
const WRAPPER = `trap : TERM; command -p cat | ${SHELL} -c "$1"`;

/** How a command ended. */
export type Ending = { readonly status: number } | { readonly signal: string } | { readonly error: Error };

/** A shell's syntax error has an ordinary exit status, and would fail every job. Throws `ConfigError`. */
export function checkSyntax(command: string): void {
  if (command.trim() === "") throw new ConfigError("flag --exec: the command is empty");
  if (IS_WINDOWS) return;
  const { status, stderr } = spawnSync(SHELL, ["-n", "-c", command], { encoding: "utf8" });
  if (status) throw new ConfigError(`flag --exec: the shell cannot read it: ${oneLine(stderr.trim())}`);
}

/** The worker's variables. Unless `passesLogin`, Jangada's own are left out, since they hold logins and lead to secrets. */
export function environmentOf(base: URL, consumer: string, passesLogin: boolean): NodeJS.ProcessEnv {
  const url = new URL(base);
  if (!passesLogin) {
    url.username = "";
    url.password = "";
  }
  const kept = Object.entries(process.env).filter(([name]) => passesLogin || !/^JANGADA_(?!CA$)/i.test(name));
  return {
    ...Object.fromEntries(kept),
    JANGADA_URL: url.href.replace(/\/$/, ""),
    JANGADA_CONSUMER: consumer,
  };
}

export class JobCommand {
  readonly #command: string;
  readonly #environment: NodeJS.ProcessEnv;
  readonly #running = new Set<ChildProcess>();

  constructor(command: string, environment: NodeJS.ProcessEnv) {
    this.#command = command;
    this.#environment = environment;
  }

  get running(): number {
    return this.#running.size;
  }

  /** Never rejects. */
  run(record: MessageRecord, attempt: number): Promise<Ending> {
    const env = {
      ...this.#environment,
      JANGADA_TOPIC: record.topic,
      JANGADA_ID: record.id,
      JANGADA_ATTEMPT: String(attempt),
      JANGADA_CONTENT_TYPE: record.contentType ?? "",
    };
    const options: SpawnOptions = { env, stdio: ["pipe", "inherit", "inherit"] };
    return new Promise<Ending>((resolve) => {
      // In a process group of its own, the command does not get the terminal's Ctrl-C, and can finish.
      const child = IS_WINDOWS
        ? spawn(this.#command, { ...options, shell: true })
        : spawn(SHELL, ["-c", WRAPPER, "jangada", this.#command], { ...options, detached: true });
      const end = (ending: Ending): void => {
        this.#running.delete(child);
        child.stdin?.destroy();
        resolve(ending);
      };
      this.#running.add(child);
      child.on("error", (error) => end({ error }));
      child.on("exit", (status, signal) => end(status === null ? { signal: String(signal) } : { status }));
      // A command need not read its input.
      child.stdin?.on("error", () => undefined).end(new TopicMessage(record).bytes());
    }).catch((error: Error) => ({ error }));
  }

  /** Signals the running commands and the processes that they have started. */
  kill(signal: NodeJS.Signals): void {
    for (const { pid } of this.#running) {
      try {
        if (pid !== undefined) process.kill(IS_WINDOWS ? pid : -pid, signal);
      } catch {
        // It has ended meanwhile.
      }
    }
  }
}
