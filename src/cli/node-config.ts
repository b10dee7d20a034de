/**
 * The configuration that `jangada serve` would have. Its reader is loaded lazily, so that client commands
 * start quickly.
 */
import { readFileSync } from "node:fs";
import type { ServeConfig } from "../config.js";

/** `help` when that is asked for. Throws `ConfigError`. */
export async function nodeConfig(argv: readonly string[]): Promise<ServeConfig | "help"> {
  const { loadConfig } = await import("../config.js");
  return loadConfig({ argv, environment: process.env, readFile: (path) => readFileSync(path) });
}
