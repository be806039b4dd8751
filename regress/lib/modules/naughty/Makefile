MODULE = naughty
include $(MODULE_MK)
