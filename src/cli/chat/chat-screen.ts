/** The chat's input and output. On a terminal, output appears above the line that the user is typing. */
import { clearScreenDown, createInterface, cursorTo, type Interface, moveCursor } from "node:readline";
import { escaped } from "../../../common/format.ts";
import { note, oneLine } from "../base/output.ts";

export class ChatScreen {
  /** Whether the user types on the terminal that shows the output. */
  readonly isInteractive: boolean = Boolean(process.stdin.isTTY && process.stdout.isTTY);
  #input: Interface | undefined;

  /** Yields the input lines until the input ends or the user presses Ctrl-C or Ctrl-D. */
  async *lines(prompt: string): AsyncGenerator<string> {
    // Create the readline interface just before the loop, because it drops lines that arrive before the
    // iteration starts.
    const output = this.isInteractive ? process.stdout : undefined;
    const input = createInterface({ input: process.stdin, output, prompt: escaped(prompt) });
    this.#input = input;
    input.once("close", () => {
      this.#eraseInput();
      this.#input = undefined;
    });
    input.on("SIGINT", () => this.close());
    // If the output is redirected, readline does not see the keys, and Ctrl-C arrives as a signal.
    if (process.stdin.isTTY) process.once("SIGINT", () => this.close());
    input.prompt();
    for await (const line of input) {
      yield line;
      // Keep the cursor where it is, because a paste may already have begun the next line.
      this.#input?.prompt(true);
    }
  }

  /** Stops reading, and removes the prompt. */
  close(): void {
    this.#input?.close();
  }

  /** Prints one line on standard output, without its control characters. */
  show(line: string): void {
    this.#aboveInput(() => process.stdout.write(`${escaped(oneLine(line))}\n`));
  }

  /** Prints a message on standard error. */
  note(text: string): void {
    this.#aboveInput(() => note(text));
  }

  #aboveInput(write: () => void): void {
    this.#eraseInput();
    write();
    if (this.isInteractive) this.#input?.prompt(true);
  }

  /** Erases the prompt and the typed text, which may take several rows. */
  #eraseInput(): void {
    if (!this.isInteractive || this.#input === undefined) return;
    const { stdout } = process;
    moveCursor(stdout, 0, -this.#input.getCursorPos().rows);
    cursorTo(stdout, 0);
    clearScreenDown(stdout);
    // Before it redraws, readline moves up by the rows of its last drawing, and it has no method to reset them.
    Object.assign(this.#input, { prevRows: 0 });
  }
}
