/** Command-line helpers for the simulator and the fuzzer: parsing numeric flags, and printing the usage after an error. */

/** Parses a non-negative integer. Otherwise throws an error that names the flag. */
export function numberOf(text: string, flag: string): number {
  const number = Number(text);
  if (!Number.isSafeInteger(number) || number < 0) throw new Error(`--${flag} takes a number from 0 up`);
  return number;
}

/** Exits with the code that `main` returns. If it throws, prints the error and `help`, and exits with 2. */
export function runCommand(main: () => Promise<number>, help: string): void {
  main().then(
    (code) => {
      process.exitCode = code;
    },
    (error: unknown) => {
      process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n${help}`);
      process.exitCode = 2;
    },
  );
}
