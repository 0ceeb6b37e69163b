// Lint rules for the front end, its build script and its tests.
import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended,
  { files: ["**/*.js"], languageOptions: { globals: globals.node } },
  { rules: { "no-restricted-syntax": ["error", "JSXAttribute[name.name='dangerouslySetInnerHTML']"] } },
];
