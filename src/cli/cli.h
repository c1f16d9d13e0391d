/* cli/cli.h - the `veena` command: a C host with a few small modules for the Lua of lua/.
 *
 *   veena.http  one HTTP exchange by libcurl          http.c
 *   veena.json  JSON text and Lua values              json.c, on sandbox/lua_value.h
 *   veena.term  what the terminal is and can          term.c
 *   veena.columns  the cells of a long table          columns.c
 *   veena.strings  decoding, width and CRC-32         strings.c
 *   veena.edit  lines typed there, Ctrl-C             edit.c
 *   veena.process  descriptors and child processes    process.c, reaper.c, descendants.c, pid1.c
 *   veena.forks  numbered jobs on all CPUs            forks.c
 *   veena.progress  the line about long work          progress.c
 *   veena.secrets  keys, certificates and private files   secrets.c
 *   veena.tls   TLS for a driver's own sockets        tls.c
 *   veena.rules  the server's validation of requests  rules.c
 *   veena.directory  the files and policy modules in a directory   directory.c
 *   veena.fs    paths, and temporary files            fs.c
 *   veena.replace  write several files, or none       replace.c
 *   veena.offline  work on the files of a node that does not run   offline.c, import.c, export.c, backup.c
 *   veena.codes, veena.pages, veena.topic_options, veena.version   main.c
 *
 * Everything else (options, verbs, tables, messages) is Lua, embedded in the binary. This Lua is the operator's own and
 * has the whole standard library.   Thread: main.
 */
#ifndef CLI_CLI_H
#define CLI_CLI_H

#include <lua.h>

int cli_open_http(lua_State *L); /* pushes the module */
int cli_open_json(lua_State *L);
int cli_open_term(lua_State *L);
int cli_open_columns(lua_State *L);
int cli_open_strings(lua_State *L);
int cli_open_edit(lua_State *L);
int cli_open_offline(lua_State *L);
int cli_open_rules(lua_State *L);
int cli_open_directory(lua_State *L);
int cli_open_fs(lua_State *L);
int cli_open_replace(lua_State *L);
int cli_open_process(lua_State *L);
int cli_open_forks(lua_State *L);
int cli_open_tls(lua_State *L);
int cli_open_progress(lua_State *L);
int cli_open_secrets(lua_State *L);

size_t cli_width(const char *text, size_t len); /* the columns that UTF-8 takes on a terminal */

/* Ctrl-C came while edit.call runs something: whoever waits stops waiting and raises. Any thread; raise: main. */
bool cli_is_interrupted(void);
int cli_raise_if_interrupted(lua_State *L);

#endif /* CLI_CLI_H */
