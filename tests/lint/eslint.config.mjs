import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["src/**", "contrib/site/**"], languageOptions: { globals: globals.browser } },
  { files: ["tests/**", "contrib/node/**"], languageOptions: { globals: globals.node } },
];
