/* The least versions of the compiler and the libraries, which docs/install.md lists too. The build preprocesses this
 * file before it compiles anything. It checks the headers, because CPPFLAGS may select another copy than pkg-config
 * knows. libedit and libcrypt have no version in every implementation's header. */
#include <curl/curlver.h>
#include <ev.h>
#include <isa-l.h>
#include <lmdb.h>
#include <lua.h>
#include <msgpack.h>
#include <openssl/opensslv.h>
#include <unistring/version.h>
#include <xxhash.h>
#include <zstd.h>

#if defined(__clang__) ? __clang_major__ < 22 : __GNUC__ < 16
#error "the C compiler is too old: veena needs GCC 16 or clang 22; name it with CC"
#endif
#if LIBCURL_VERSION_NUM < 0x075000 /* for CURLOPT_PREREQFUNCTION, without which a write could be sent twice */
#error "libcurl is too old: veena needs 7.80 or later"
#endif
#if OPENSSL_VERSION_NUMBER < 0x30000000L
#error "OpenSSL is too old: veena needs 3.0 or later"
#endif
#if LUA_VERSION_NUM < 504
#error "Lua is too old: veena needs 5.4"
#endif
#if XXH_VERSION_NUMBER < 800
#error "xxHash is too old: veena needs 0.8 or later"
#endif
#if ZSTD_VERSION_NUMBER < 10300
#error "zstd is too old: veena needs 1.3 or later"
#endif
#if MDB_VERSION_FULL < MDB_VERINT(0, 9, 17) /* for mdb_txn_id */
#error "LMDB is too old: veena needs 0.9.17 or later"
#endif
#if MSGPACK_VERSION_MAJOR < 1
#error "msgpack-c is too old: veena needs 1.0 or later"
#endif
#if ISAL_VERSION < ISAL_MAKE_VERSION(2, 30, 0)
#error "ISA-L is too old: veena needs 2.30 or later"
#endif
#if _LIBUNISTRING_VERSION < 0x000900
#error "libunistring is too old: veena needs 0.9 or later"
#endif
#if EV_VERSION_MAJOR < 4
#error "libev is too old: veena needs 4.0 or later"
#endif
