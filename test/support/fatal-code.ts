/** The code of the `FatalError` that a task throws, or "none". */
import { FatalError } from "../../src/base/errors.ts";

export function fatalCodeOf(task: () => unknown): string {
  try {
    task();
    return "none";
  } catch (error) {
    if (error instanceof FatalError) return error.code;
    throw error;
  }
}
