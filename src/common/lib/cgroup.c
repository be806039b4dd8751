/*
 * cgroup.c
 *    Finds the cgroups of this process, in version 1 or 2.
 */
#include "server.h"

/* lib and utils */
#include "lib/cgroup.h"

/*
 * The kernel lists the hierarchies of version 1 ("3:cpu,cpuacct:/a") before
 * version 2 ("0::/a"), which has all the remaining controllers.
 */
bool
cgroup_find(const char *root, const char *controller, char dir[PATH_MAX])
{
	FILE *file;
	char line[PATH_MAX];
	bool is_found = false;

	snprintf(line, sizeof(line), "%s/proc/self/cgroup", root);
	file = fopen(line, "re");
	if (file == NULL)
		return false;
	while (!is_found && fgets(line, sizeof(line), file) != NULL)
	{
		char *path = line;
		char *controllers;
		const char *name;

		line[strcspn(line, "\n")] = '\0';
		(void) strsep(&path, ":");
		controllers = strsep(&path, ":");
		while (path != NULL && path[0] == '/' &&
			   (name = strsep(&controllers, ",")) != NULL)
		{
			if (name[0] == '\0' || strcmp(name, controller) == 0)
				is_found = snprintf(dir, PATH_MAX, "%s/sys/fs/cgroup/%s%s",
									root, name, path) < PATH_MAX;
		}
	}
	fclose(file);
	return is_found;
}
