/** Creates the JPEG that the sample house's camera publishes. The browser draws it, so the repository needs no photograph. */
import type { Page } from "playwright-core";

const SHAPES = [
  ["#b9d4e6", "M0 0h1280v720H0z"],
  ["#7d9b6a", "M0 360q300-110 640-30t640-40v430H0z"],
  ["#5c7f4d", "M0 450h1280v270H0z"],
  ["#b8b0a2", "M570 450h140l230 270H340z"],
  ["#e8e2d6", "M0 400h560v14H0zM720 400h560v14H720zM550 370h20v90h-20zM710 370h20v90h-20z"],
  ["#5a4634", "M1030 280h36v240h-36z"],
  ["#3f6238", "M1048 90a130 130 0 1 0 1 0z"],
  ["#a9793f", "M560 580h150v100H560z"],
];

export async function snapshotOf(page: Page): Promise<Buffer> {
  const address: string = await page.evaluate(`{
    const canvas = Object.assign(document.createElement("canvas"), { width: 1280, height: 720 });
    const pen = canvas.getContext("2d");
    for (const [colour, path] of ${JSON.stringify(SHAPES)}) {
      pen.fillStyle = colour;
      pen.fill(new Path2D(path));
    }
    canvas.toDataURL("image/jpeg");
  }`);
  return Buffer.from(address.slice(address.indexOf(",") + 1), "base64");
}
