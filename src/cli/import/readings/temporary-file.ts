/** Disk space for data that an import cannot hold in memory. */
import { randomUUID } from "node:crypto";
import { appendFileSync, closeSync, openSync, readSync, unlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { asError } from "../../../../common/errors.ts";
import { ClientFailure } from "../../base/failure.ts";

/**
 * An append-only temporary file. It is unlinked as soon as it is open, so the operating system frees its
 * space however the process ends.
 */
export class TemporaryFile {
  readonly descriptor: number;
  size = 0;

  constructor() {
    const path = join(tmpdir(), `jangada-import-${randomUUID()}`);
    this.descriptor = writing(() => openSync(path, "ax+", 0o600));
    unlinkSync(path);
  }

  append(bytes: Uint8Array): void {
    writing(() => appendFileSync(this.descriptor, bytes));
    this.size += bytes.length;
  }

  read(position: number, length: number): Buffer {
    const bytes = Buffer.allocUnsafe(length);
    return bytes.subarray(0, readSync(this.descriptor, bytes, 0, length, position));
  }

  close(): void {
    closeSync(this.descriptor);
  }
}

function writing<Result>(write: () => Result): Result {
  try {
    return write();
  } catch (error) {
    throw new ClientFailure(
      "output_failed",
      `cannot write a temporary file in ${tmpdir()}: ${asError(error).message}; set TMPDIR to a directory with free space`,
    );
  }
}
