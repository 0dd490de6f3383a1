# find_package(Pinfold) defines these targets:
#
# - Pinfold::pinfold and Pinfold::static are the shared and the static library. pinfold.h requires
#   C99 or C++11.
# - Pinfold::cpp and Pinfold::cpp_static also request C++17, which pinfold.hpp requires.

include(CMakeFindDependencyMacro)
find_dependency(Threads)

get_filename_component(pinfold_prefix "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)
if(NOT TARGET Pinfold::pinfold)
  add_library(Pinfold::pinfold SHARED IMPORTED)
  set_target_properties(Pinfold::pinfold PROPERTIES
    IMPORTED_LOCATION "${pinfold_prefix}/lib/libpinfold${CMAKE_SHARED_LIBRARY_SUFFIX}"
    INTERFACE_INCLUDE_DIRECTORIES "${pinfold_prefix}/include")
  add_library(Pinfold::static STATIC IMPORTED)
  set_target_properties(Pinfold::static PROPERTIES
    IMPORTED_LOCATION "${pinfold_prefix}/lib/libpinfold.a"
    INTERFACE_INCLUDE_DIRECTORIES "${pinfold_prefix}/include"
    INTERFACE_LINK_LIBRARIES "Threads::Threads;${CMAKE_DL_LIBS};m")
  # Without this flag, a program keeps the parts of the library that it never calls.
  set_property(TARGET Pinfold::static PROPERTY INTERFACE_LINK_OPTIONS
    "LINKER:$<IF:$<PLATFORM_ID:Darwin>,-dead_strip,--gc-sections>")
  add_library(Pinfold::cpp INTERFACE IMPORTED)
  set_target_properties(Pinfold::cpp PROPERTIES
    INTERFACE_COMPILE_FEATURES cxx_std_17
    INTERFACE_LINK_LIBRARIES Pinfold::pinfold)
  add_library(Pinfold::cpp_static INTERFACE IMPORTED)
  set_target_properties(Pinfold::cpp_static PROPERTIES
    INTERFACE_COMPILE_FEATURES cxx_std_17
    INTERFACE_LINK_LIBRARIES Pinfold::static)
endif()
unset(pinfold_prefix)
