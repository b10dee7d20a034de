/** The build stage of the Dockerfile: builds the program, and collects the image's files for the Node that runs it. */
import "./main.js";
import { MODULES, ROOT } from "./files.js";
import { writeImageFiles } from "./image-files.js";

writeImageFiles(ROOT, { program: ROOT, modules: MODULES, nodeVersion: process.versions.node });
