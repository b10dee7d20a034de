/** Builds the set of file formats that a test lets the message store write. */
import { FIRST_CLUSTER_VERSION } from "../../src/state-machine/cluster-version.js";
import { type WritableFormats, writableFormats } from "../../src/store/writable-formats.js";

/** Returns the formats of the first release, plus those in `allowed`. */
export const formatsWith = (allowed: Partial<WritableFormats> = {}): WritableFormats => ({
  ...writableFormats(FIRST_CLUSTER_VERSION),
  ...allowed,
});
