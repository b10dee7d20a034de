/**
 * Loads LMDB's prebuilt binary before the state store needs it, so that a failure is reported with its cause
 * and a remedy.
 */
import Module from "node:module";
import { asError } from "../../../common/errors.ts";
import { FatalError } from "../../base/errors.ts";

/** The glibc version that LMDB's Linux binaries require. A test checks it against the binaries. */
export const GLIBC_MIN = "2.34";

const CONTAINER = "run Jangada in its container image (docs/start/install.md)";

/** Loads LMDB's native module. Throws `FatalError` `lmdb_unavailable` if that fails. */
export function loadLmdb(): void {
  // Refuse to run under Yarn's Plug'n'Play loader. It cannot find the bundled lmdb package, and it replaces
  // Node's file handles with ones that cannot fsync. A broker started with `startBroker` is not affected,
  // because it runs in a worker thread without that loader.
  if (process.versions["pnp"] !== undefined)
    throw new FatalError(
      "lmdb_unavailable",
      "under Yarn's Plug'n'Play a node runs only in a program, with startBroker: for this command, set nodeLinker: node-modules in .yarnrc.yml",
    );
  try {
    Module.createRequire(import.meta.url)("lmdb");
  } catch (error) {
    const [said = ""] = asError(error).message.split("\n");
    throw new FatalError(
      "lmdb_unavailable",
      `LMDB, the state store, cannot be loaded: ${explain(said)} (${said})`,
    );
  }
}

function explain(said: string): string {
  const system = `${process.platform}-${process.arch}`;
  if (/\b(GLIBC|GLIBCXX|CXXABI)_[\d.]+' not found/.test(said)) {
    return (
      `it needs glibc ${GLIBC_MIN} and the libstdc++ of GCC 11, or newer ones. ` +
      `Use Debian 12, Ubuntu 22.04, RHEL 9 or a later system, or ${CONTAINER}`
    );
  }
  const cause = said.startsWith("No native build was found")
    ? `the package @lmdb/lmdb-${system} is missing. Install Jangada again on this machine, without --omit=optional`
    : `its binary in @lmdb/lmdb-${system} is damaged or does not fit this system. Install Jangada again on this machine`;
  return `${cause}; on a system that is not supported, ${CONTAINER}`;
}
