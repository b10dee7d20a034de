/** The build stage of the Dockerfile: builds the program, and collects the image's files for the Node that runs it. */
import "./main.ts";
import { MODULES, ROOT } from "./files.ts";
import { writeImageFiles } from "./image-files.ts";

writeImageFiles(ROOT, { program: ROOT, modules: MODULES, nodeVersion: process.versions.node });
