/** A helper for closing several resources, so that a failure to close one does not leave the others open. */

/** Runs the steps in order, even after a failure, and returns the errors. */
export async function everyStep(steps: readonly (() => unknown)[]): Promise<readonly unknown[]> {
  const errors: unknown[] = [];
  for (const step of steps) {
    try {
      await step();
    } catch (error) {
      errors.push(error);
    }
  }
  return errors;
}
