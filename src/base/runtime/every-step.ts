/** Closes several resources so that one failure leaves no other open. */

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
