/** Treats the removal of something that is already gone as a success, with a message that says so. */
import { JangadaError } from "@jangada/client";

/** The result of an action that did something unexpected. The status line shows its text instead of the usual one. */
export class Outcome {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** The result of an action that had nothing to do. */
export class Unchanged extends Outcome {
  constructor(why: string) {
    super(`nothing was changed: ${why}`);
  }
}

/** Waits for `removal`. If it fails with the error `code`, resolves with an `Unchanged` that gives `why`. */
export async function unlessGone(
  removal: Promise<unknown>,
  code: string,
  why: string,
): Promise<Unchanged | undefined> {
  try {
    await removal;
    return undefined;
  } catch (error) {
    if (error instanceof JangadaError && error.code === code) return new Unchanged(why);
    throw error;
  }
}
