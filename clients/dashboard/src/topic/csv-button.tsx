/** The button that downloads a chart's data. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useRunAction } from "../notice.tsx";
import { type ChartSpec, pinOf } from "../pins.ts";
import { saveFile } from "../save-file.ts";
import { chartCsv, csvFileName } from "./csv.ts";
import { seriesReader } from "./requests.ts";
import { loadChartData } from "./series.ts";
import type { TimeAxis } from "./time-axis.ts";

interface CsvButtonProps {
  readonly subject: ChartSpec;
  readonly axis: TimeAxis;
  readonly label: string;
}

export function CsvButton({ subject, axis, label }: CsvButtonProps): VNode {
  const runAction = useRunAction();
  const [isBusy, setIsBusy] = useState(false);
  const name = csvFileName(subject, axis.range);
  const download = async (): Promise<void> => {
    // Load the data again, because the chart may be some minutes old.
    const data = await loadChartData(seriesReader(), subject, axis.range, axis.nowMs());
    if (data.lines.length === 0) throw new Error("this period has no values to download; choose another");
    saveFile(name, new Blob([chartCsv(subject, axis.range, data)], { type: "text/csv" }));
  };
  const onClick = async (): Promise<void> => {
    if (isBusy) return;
    setIsBusy(true);
    await runAction(download, `downloaded ${name}`);
    setIsBusy(false);
  };
  const chart = subject.title || pinOf(subject.topic, subject.field).replace("#", " ");
  return (
    <button
      type="button"
      class="small"
      aria-label={`Download CSV of ${chart}`}
      aria-busy={isBusy}
      onClick={onClick}
    >
      {label}
    </button>
  );
}
