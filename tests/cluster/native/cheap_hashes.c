/* Preloaded into veenad, this gives new password hashes bcrypt's lowest cost. Hashing them at the real cost would take
 * a tenth of the cluster tests' CPU time. */
#include <crypt.h>
#include <dlfcn.h>

#define LOWEST_COST 4

char *crypt_gensalt_rn(const char *prefix, unsigned long count, const char *rbytes, int nrbytes, char *output,
                       int output_size)
{
	typeof(crypt_gensalt_rn) *real = dlsym(RTLD_NEXT, "crypt_gensalt_rn");
	(void)count;
	return real(prefix, LOWEST_COST, rbytes, nrbytes, output, output_size);
}
