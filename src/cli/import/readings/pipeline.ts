/**
 * Imports readings from files of any format. All files are read, sorted and checked before anything is sent,
 * so an import that is refused leaves nothing on the node.
 */
import { setImmediate } from "node:timers/promises";
import { Imports } from "../../../../clients/js/src/administration/imports.ts";
import { formatCount, quoted } from "../../../../common/format.ts";
import { DAY_MS } from "../../../../common/units.ts";
import { ConfigError } from "../../../base/errors.ts";
import { EARLIEST_MS } from "../../../base/readings/device-time.ts";
import { isNoValue } from "../../../base/readings/no-value.ts";
import { ClientFailure } from "../../base/failure.ts";
import { deferOutputErrors, note, noteWarning, oneLine } from "../../base/output.ts";
import { ProgressLine } from "../../base/progress.ts";
import { retryingSender } from "../../pub/publisher.ts";
import { selectNode } from "../../remote/select-node.ts";
import { batchesOf, type ReadingBatch } from "./batches.ts";
import { FileLines, placeText } from "./file-lines.ts";
import { InputFile } from "./input-file.ts";
import { Mapping } from "./mapping.ts";
import { NeededFlags } from "./needed-flags.ts";
import type { ReadingOptions } from "./options.ts";
import { Sorter } from "./sorter.ts";
import { NoRows, type RowReader, type RowSink, type SourceRow } from "./source.ts";
import { Summary } from "./summary.ts";

const BAD_ROWS_SHOWN = 20;
const CAUSE_LENGTH_MAX = 400;
/** The local hours that some time zone repeats when its clocks go back. */
const REPEATED_HOURS: readonly number[] = [23, 0, 1, 2, 3];
const SIGNALS = ["SIGINT", "SIGTERM"] as const;
const HOW_TO_RESUME = "the same command adds the rest, and nothing twice";

/** Imports the files that `read` can read. `emptyRemedy` says what to check if a file has no rows at all. */
export async function importReadings(
  paths: readonly string[],
  given: ReadingOptions,
  read: RowReader,
  emptyRemedy?: string,
): Promise<void> {
  const job = new ImportJob(paths, given, emptyRemedy);
  const imports =
    given["dry-run"] || given.topic === undefined
      ? undefined
      : new Imports(retryingSender(await selectNode(given)));
  deferOutputErrors();
  try {
    await job.read(read);
    if (imports === undefined) await job.preview();
    else await job.send(imports);
  } finally {
    job.close();
  }
}

/** Says how to resume, and raises the signal again, so that a shell loop over several files stops too. */
function endInterrupted(signal: NodeJS.Signals): void {
  if (process.stderr.isTTY) process.stderr.write("\n");
  note(`interrupted, so the import may be incomplete; ${HOW_TO_RESUME}`);
  process.kill(process.pid, signal);
}

class ImportJob implements RowSink {
  readonly #paths: readonly string[];
  readonly #given: ReadingOptions;
  readonly #emptyRemedy: string;
  readonly #lines: FileLines;
  readonly #mapping: Mapping;
  readonly #summary: Summary;
  readonly #needed = new NeededFlags();
  readonly #sorter = new Sorter();
  /** The error messages to print for invalid rows, at most `BAD_ROWS_SHOWN`. */
  readonly #causes: string[] = [];
  /** The latest time that a node accepts for an imported reading. */
  readonly #latestMs = Date.now() + DAY_MS;
  /** The warnings so far. Each is printed once, however many files cause it. */
  readonly #warnings = new Set<string>();
  /** The lines that describe how the current file is read. */
  #format: string[] = [];
  /** Whether the current file has any row, even a bad one or one that is not selected. */
  #hasRows = false;
  /** What precedes a message about the current file, if there are several. */
  #prefix = "";

  constructor(paths: readonly string[], given: ReadingOptions, emptyRemedy: string | undefined) {
    this.#paths = paths;
    this.#given = given;
    this.#emptyRemedy = emptyRemedy === undefined ? "" : `; ${emptyRemedy}`;
    this.#lines = new FileLines(paths);
    this.#mapping = new Mapping(given, (flag, message) => this.need(flag, message));
    this.#summary = new Summary(given, this.#lines);
  }

  add(row: SourceRow): void {
    this.#hasRows = true;
    const entries = this.#mapping.entriesOf(row, this.#lines.numberOf(row.line));
    if (typeof entries === "string") this.reject(row.line, entries);
    else if (row.timeMs >= EARLIEST_MS && row.timeMs <= this.#latestMs)
      for (const entry of entries) this.#sorter.add(entry);
    // An export of the current month may have rows without values for the days to come.
    else if (entries.some((entry) => !isNoValue(entry[4])) && !this.#needed.has("time-format"))
      this.reject(
        row.line,
        `the time is ${row.timeMs < EARLIEST_MS ? "before March 1973" : "in the future"}`,
      );
  }

  reject(line: number, cause: string): void {
    const place = this.#lines.placeOf(this.#lines.numberOf(line));
    this.#hasRows = true;
    this.#summary.badRows += 1;
    if (this.#causes.length < BAD_ROWS_SHOWN)
      this.#causes.push(`${placeText(place)}: ${oneLine(cause.slice(0, CAUSE_LENGTH_MAX))}`);
  }

  describe(text: string): void {
    this.#format.push(text);
  }

  warn(text: string): void {
    if (!this.#warnings.has(text)) noteWarning(text);
    this.#warnings.add(text);
  }

  need(flag: string, message: string): void {
    this.#needed.add(flag, this.#prefix + message);
  }

  /** Reads and checks all files. Throws one `ConfigError` for all flags that they need. */
  async read(read: RowReader): Promise<void> {
    try {
      await this.#check(read);
    } catch (error) {
      if (error instanceof ConfigError || error instanceof ClientFailure)
        this.#needed.assertNone([error.message]);
      throw error;
    }
    this.#needed.assertNone(this.#badRowProblems());
  }

  async #check(read: RowReader): Promise<void> {
    for (const path of this.#paths)
      await (this.#paths.length === 1 ? this.#readFile(path, read) : this.#readOneOfSeveral(path, read));
    this.#prefix = "";
    for (const cause of this.#causes) note(cause);
    this.#mapping.checkNames();
    await this.#eachBatch("values checked", async (batch) => {
      this.#summary.countRead(batch);
      // Let the timer of the progress line run.
      await setImmediate();
    });
    const alternation = this.#lines.alternationIn(this.#sorter.sorted(), this.#mapping.topics);
    if (alternation !== undefined) this.warn(alternation);
  }

  async preview(): Promise<void> {
    await this.#summary.printPreview();
    this.#refuseUnreadable();
  }

  async send(imports: Imports): Promise<void> {
    this.#refuseUnreadable();
    const { overlap = "skip" } = this.#given;
    let hasBegun = false;
    for (const signal of SIGNALS) process.once(signal, endInterrupted);
    try {
      await this.#eachBatch("values sent", async ({ topic, readings }) => {
        const sent = readings.map(({ time, value }) => ({ time, value }));
        this.#summary.countStored(topic.name, await imports.add(topic.name, sent, { overlap }));
        hasBegun = true;
      });
    } catch (error) {
      if (hasBegun) note(`a part of the file is imported; ${HOW_TO_RESUME}`);
      throw error;
    } finally {
      for (const signal of SIGNALS) process.off(signal, endInterrupted);
    }
    await this.#summary.printResult();
  }

  close(): void {
    this.#sorter.close();
  }

  async #readFile(path: string, read: RowReader): Promise<void> {
    const file = await InputFile.open(path, this.#given.encoding);
    const progress = new ProgressLine(
      () => ({ published: this.#sorter.count, fraction: file.fraction }),
      "values read",
    );
    this.#lines.beginFile();
    this.#format = [`encoding: ${file.encoding}`];
    this.#hasRows = false;
    try {
      await read(file, this);
    } finally {
      progress.end();
      file.close();
    }
    this.#summary.describeFile(path, this.#format);
  }

  /** Reads one of several files. It names the file in any error, and skips it with a warning if it has no rows. */
  async #readOneOfSeveral(path: string, read: RowReader): Promise<void> {
    const name = quoted(path);
    this.#prefix = `${name}: `;
    try {
      await this.#readFile(path, read);
      if (!this.#hasRows) this.warn(`${name} is skipped: it has no readings${this.#emptyRemedy}`);
    } catch (error) {
      if (error instanceof NoRows) return this.warn(`${name} is skipped: ${error.message}`);
      if (
        (error instanceof ConfigError || error instanceof ClientFailure) &&
        !error.message.startsWith(`${path} cannot`)
      )
        error.message = `${name}: ${error.message}`;
      throw error;
    }
  }

  /** Asks for `--duplicates`, unless another flag that is needed may tell the two times apart. */
  #noteConflict(timeMs: number, message: () => string): void {
    if (this.#needed.has("duplicates") || this.#needed.has("time")) return;
    const mayBeRepeatedHour =
      this.#needed.has("zone") && REPEATED_HOURS.includes(new Date(timeMs).getUTCHours());
    if (!mayBeRepeatedHour) this.need("duplicates", message());
  }

  #badRowProblems(): string[] {
    const { badRows } = this.#summary;
    if (badRows === 0 || this.#given["skip-bad-rows"]) return [];
    return [
      `${formatCount(badRows, "row")} cannot be read, so nothing is imported; correct the file, or pass --skip-bad-rows`,
    ];
  }

  #refuseUnreadable(): void {
    const [problem] = this.#badRowProblems();
    if (problem !== undefined) throw new ClientFailure("input_failed", problem);
    if (this.#sorter.count > 0) return;
    const unmatched = this.#given.where?.length ? " that match --where" : "";
    throw new ClientFailure(
      "input_failed",
      this.#paths.length > 1
        ? `the files have no readings${unmatched}`
        : `the file has no readings${this.#hasRows ? unmatched : this.#emptyRemedy}`,
    );
  }

  async #eachBatch(label: string, handle: (batch: ReadingBatch) => Promise<void>): Promise<void> {
    let done = 0;
    const progress = new ProgressLine(
      () => ({ published: done, fraction: done / this.#sorter.count }),
      label,
    );
    try {
      for (const batch of batchesOf(
        this.#sorter.sorted(),
        this.#mapping.topics,
        this.#given.duplicates,
        this.#lines,
        (timeMs, message) => this.#noteConflict(timeMs, message),
      )) {
        await handle(batch);
        done += batch.values;
      }
    } finally {
      progress.end();
    }
  }
}
