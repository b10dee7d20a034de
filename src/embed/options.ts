/**
 * Validates the `startBroker` options that are needed before the broker's thread starts. The thread validates
 * the remaining settings.
 */
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { formatExactBytes, parseBytes } from "../../common/units.ts";
import { type GivenMemory, MEMORY_BYTES_MIN } from "../base/limits/limits.ts";
import { containerBytes, WORKER_HEAP_RATIO } from "../base/runtime/given-memory.ts";
import { withHome } from "../config/paths.ts";
import { BrokerError, type BrokerOptions } from "./broker.ts";

const MIB = 1024 * 1024;
const DEFAULT_MEMORY_BYTES = 1024 * MIB;
/**
 * Matches the names of the `startBroker` options whose values are file paths. These paths are made absolute
 * at startup, so that they stay valid if the application later changes its working directory.
 */
const PATHS = /^(dataDir|tlsCert|tlsKey|\w+Ca|\w+File)$/;

export interface CheckedOptions extends Pick<BrokerOptions, "logger" | "authenticate" | "signal"> {
  readonly memory: GivenMemory;
  readonly settings: Readonly<Record<string, unknown>>;
}

/** Validates and normalizes the options of `startBroker`. Throws `BrokerError` with code `invalid_option`. */
export function checkedOptions(options: BrokerOptions): CheckedOptions {
  if (typeof options !== "object" || options === null || Array.isArray(options))
    throw new BrokerError(
      "invalid_option",
      "startBroker takes an object of options, such as { mqttPort: 1883 }",
    );
  const { memory, logger, authenticate, signal, topics, ...rest } = options;
  const levels = ["debug", "info", "warn", "error"] as const;
  if (logger !== undefined && !levels.every((level) => typeof logger?.[level] === "function"))
    refuse("logger", "must have the methods debug, info, warn and error, as console and pino do");
  if (authenticate !== undefined && typeof authenticate !== "function")
    refuse("authenticate", "must be a function");
  if (signal !== undefined && typeof signal?.addEventListener !== "function")
    refuse("signal", "must be an AbortSignal");
  if (topics !== undefined && !(typeof topics?.match === "function" && topics.schemas))
    refuse("topics", "must be the result of defineTopics");
  const given = Object.entries(rest).filter(([, value]) => value !== undefined);
  const settings = Object.fromEntries(given.map(([name, value]) => [name, settingOf(name, value)]));
  return { memory: memoryOf(memory), logger, authenticate, signal, settings };
}

function refuse(option: string, reason: string): never {
  throw new BrokerError("invalid_option", `option ${option}: ${reason}`);
}

function settingOf(name: string, given: unknown): unknown {
  if (Array.isArray(given)) return given.map((item) => settingOf(name, item));
  const isFile = given instanceof URL && given.protocol === "file:";
  const value = isFile ? fileURLToPath(given) : given instanceof URL ? given.href : given;
  if (PATHS.test(name)) {
    // Catch the mistake of passing a file's contents instead of its path. Later validation would also fail,
    // but its error message would quote the value, which may be a private key.
    if (ArrayBuffer.isView(value) || String(value).includes("-----BEGIN"))
      refuse(name, "must be the path of a file, not its content");
    return typeof value === "string" && value !== "" ? resolve(withHome(value)) : value;
  }
  try {
    return structuredClone(value);
  } catch {
    return refuse(name, "is not an option that takes a function or an object of a class");
  }
}

function memoryOf(given: BrokerOptions["memory"]): GivenMemory {
  const byDefault = Math.max(MEMORY_BYTES_MIN, Math.min(DEFAULT_MEMORY_BYTES, containerBytes() / 2));
  const totalBytes = typeof given === "string" ? parseBytes(given) : (given ?? byDefault);
  if (totalBytes === undefined || !Number.isFinite(totalBytes) || totalBytes < MEMORY_BYTES_MIN)
    refuse("memory", `must be a size such as "512MiB", ${formatExactBytes(MEMORY_BYTES_MIN)} or more`);
  return { totalBytes, heapBytes: Math.floor(WORKER_HEAP_RATIO * totalBytes) };
}
